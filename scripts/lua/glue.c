// What the host needs beyond the API of Lua, and replacements for parts of the C library.
#include <stdint.h>

#include "lauxlib.h"
#include "lstate.h"
#include "lualib.h"

// src/store/scripting/lua/stack.ts accesses these fields directly.
_Static_assert(offsetof(lua_State, top) == 8 && offsetof(lua_State, base) == 12, "the layout of a state");
_Static_assert(offsetof(lua_State, ci) == 20 && offsetof(CallInfo, nresults) == 16, "the layout of a call");
_Static_assert(offsetof(TValue, tt) == 8 && sizeof(TValue) == 16, "the layout of a value");
_Static_assert(offsetof(TString, tsv.len) == 12 && sizeof(TString) == 16, "the layout of a string");

// The libraries io, os and package are not compiled. Only the prelude sees debug.
void luaL_openlibs(lua_State *L) {
  const lua_CFunction openers[] = {luaopen_base, luaopen_table, luaopen_string, luaopen_math, luaopen_debug, NULL};
  for (const lua_CFunction *open = openers; *open != NULL; open++) {
    lua_pushcfunction(L, *open);
    lua_call(L, 0, 0);
  }
}

static int call_host(lua_State *L) {
  wasm_pay(HOST_STEPS);
  return host_call(L, nvalue(&curr_func(L)->c.upvalue[0]));
}

// Replaces the number on top of the stack with the host function that has this number.
void pushHostFunction(lua_State *L) {
  lua_pushcclosure(L, call_host, 1);
}

// Returns the low 32 bits, because JavaScript would get a lua_Integer as a BigInt.
int checkInteger(lua_State *L, int index) {
  return luaL_checkint(L, index);
}

// Returns 0 if a table has no hash part, or only one node there, which is empty.
int mayHaveFields(const TValue *table) {
  return hvalue(table)->lsizenode > 0 || !ttisnil(&hvalue(table)->node->i_val);
}

// The host passes short strings through this buffer.
char transfer[4096];

// malloc starts with the memory from __heap_base to heap_end, which holds the libraries and a short script. It then
// grows by 64 KiB at a time. The heap never shrinks, so its end is the high-water mark.
extern char __heap_base[];
char *heap_end = __heap_base + (64 << 10);

// The host grants the memory or ends the script, so Lua never sees an allocation fail.
void *sbrk(intptr_t size) {
  char *start = heap_end;
  size_t end;
  host_grant(__builtin_add_overflow((size_t)start, (size_t)size, &end) ? SIZE_MAX : end);
  heap_end = (char *)end;
  return start;
}

// The linker sends the calls of NAME to __wrap_NAME, and those of __real_NAME to the C library.
double __real_pow(double base, double exponent);
double __wrap_pow(double base, double exponent) {
  wasm_pay(POWER_STEPS);
  // A square root is rounded correctly. musl's pow can differ from it, and from Redis, in the last bit.
  if (exponent == 0.5 && base > 0) return __builtin_sqrt(base);
  return __real_pow(base, exponent);
}

void *__real_memcpy(void *to, const void *from, size_t size);
void *__wrap_memcpy(void *to, const void *from, size_t size) {
  if (size < 256) return __real_memcpy(to, from, size);
  wasm_pay(size / 64);
  wasm_copy(to, from, size);
  return to;
}

static inline uint64_t word_at(const unsigned char *bytes) {
  uint64_t word;
  __builtin_memcpy(&word, bytes, sizeof word);
  return word;
}

// musl compares byte by byte. These two skip the common prefix eight bytes at a time.
int __wrap_memcmp(const unsigned char *a, const unsigned char *b, size_t size) {
  for (; size >= 8 && word_at(a) == word_at(b); size -= 8) a += 8, b += 8;
  for (; size > 0 && *a == *b; size--) a++, b++;
  return size > 0 ? *a - *b : 0;
}

// It may read seven bytes beyond a string of Lua. They exist, because malloc keeps a footer at the end of the heap.
int __wrap_strcoll(const unsigned char *a, const unsigned char *b) {
  for (uint64_t word; (word = word_at(a)) == word_at(b); a += 8, b += 8) {
    uint64_t has_zero_byte = (word - 0x0101010101010101) & ~word & 0x8080808080808080;
    if (has_zero_byte) break;
  }
  while (*a != 0 && *a == *b) a++, b++;
  return *a - *b;
}
