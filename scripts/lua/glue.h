// The configuration of Lua for WebAssembly. luaconf.h includes it last.
#define IMPORT(module, name) __attribute__((import_module(module), import_name(name)))

struct lua_State;

// src/store/scripting/lua/memory.ts implements these.
IMPORT("host", "call") int host_call(struct lua_State *L, int number);
IMPORT("host", "grant") void host_grant(size_t end);
IMPORT("host", "format") void host_format(char *to, double number);
IMPORT("host", "parse") int host_parse(const char *text, double *to);

// instrument.mjs implements these, because C cannot express them.
IMPORT("wasm", "pay") void wasm_pay(size_t steps);
IMPORT("wasm", "copy") void wasm_copy(void *to, const void *from, size_t size);
IMPORT("wasm", "try") void wasm_try(void (*run)(struct lua_State *, void *), struct lua_State *L, void *data);
IMPORT("wasm", "throw") _Noreturn void wasm_throw(void);

// The extra steps of what is slow without a loop: unwinding the stack, a call to the host, and a power.
enum { THROW_STEPS = 1000, HOST_STEPS = 15, POWER_STEPS = 20 };

// C leaves the conversion of a number that is out of range undefined. These convert as x86-64 does.
static inline int to_int(double number) {
  return __builtin_fabs(number) < 0x1p31 ? (int)number : INT_MIN;
}

static inline long long to_long(double number) {
  return __builtin_fabs(number) < 0x1p63 ? (long long)number : LLONG_MIN;
}

static inline unsigned long long to_unsigned_long(double number) {
  return number >= 0x1p63 ? to_long(number - 0x1p63) ^ LLONG_MIN : to_long(number);
}

#pragma clang diagnostic ignored "-Wmacro-redefined"
#define LUA_INTEGER long long
#define LUA_INTFRMLEN "ll"
#define lua_number2int(i, number) ((i) = to_int(number))
#define lua_number2integer(i, number) ((i) = to_long(number))
#define lua_number2str(to, number) host_format(to, number)
#define LUAI_THROW(L, jump) (wasm_pay(THROW_STEPS), wasm_throw())
#define luai_jmpbuf int
