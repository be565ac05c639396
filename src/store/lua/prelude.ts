import { CJSON } from './cjson.ts'
import { PACKING } from './packing.ts'

/** `redis.acl_check_cmd` calls a command with this name: its other arguments are the command, and it returns 1 or 0. */
export const MAY_RUN = 'acl_check_cmd'

/**
 * The Lua code that runs before every script, and returns the functions `run` and `compile`. Scripts see the same
 * globals as in Redis, except for `collectgarbage` and `gcinfo`. The error messages are those of Redis 7.0.
 *
 * The `os` functions are not Lua's own: they call the host (host.ts).
 */
export const PRELUDE = String.raw`
local host, getinfo = os.execute, debug.getinfo
local error, type, tostring, tonumber, select, next = error, type, tostring, tonumber, select, next
local pcall, xpcall, rawset, rawget, setmetatable, loadstring = pcall, xpcall, rawset, rawget, setmetatable, loadstring
local format, gsub, find, concat = string.format, string.gsub, string.find, table.concat
local floor, ceil = math.floor, math.ceil

local INPUT, TEXT, NAME, SHA1, SPEAK, BIT = 1, 2, 3, 4, 5, 16
local READONLY = 'Attempt to modify a readonly table'

-- Libraries and globals cannot be changed: scripts see empty tables that look them up.
local isReadonly = {}
local locked = {}
local function refuse() error(READONLY, 2) end
local function readonly(contents)
  local seen = setmetatable({}, { __index = contents, __newindex = refuse, __metatable = locked })
  isReadonly[seen] = true
  return seen
end
setmetatable(locked, { __newindex = refuse })
isReadonly[locked] = true

local cjson = (function()
${CJSON}
end)()

local cmsgpack, struct = (function()
${PACKING}
end)()

local bit = {}
local bitNames =
  { 'tobit', 'bnot', 'band', 'bor', 'bxor', 'lshift', 'rshift', 'arshift', 'rol', 'ror', 'bswap', 'tohex' }
for number, name in ipairs(bitNames) do
  local operation = BIT + number
  bit[name] = function(...)
    local result, wrong = host(operation, ...)
    if result then return result end
    local given = wrong > select('#', ...) and 'no value' or type((select(wrong, ...)))
    error(format("bad argument #%d to '%s' (number expected, got %s)", wrong, name, given), 2)
  end
end

local version = 2
local redis = {
  call = os.remove, pcall = os.rename,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = '7.0.15', REDIS_VERSION_NUM = 458767,
}

local function fail(text) error({ err = 'ERR ' .. text }) end

function redis.error_reply(text, ...)
  if type(text) ~= 'string' or select('#', ...) > 0 then return { err = 'ERR wrong number or type of arguments' } end
  text = gsub(gsub(text, '^%-', ''), '[\r\n]+$', '')
  return { err = find(text, ' ', 1, true) and text or 'ERR ' .. text }
end

function redis.status_reply(text, ...)
  if type(text) ~= 'string' or select('#', ...) > 0 then return { err = 'ERR wrong number or type of arguments' } end
  return { ok = text }
end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then fail('wrong number of arguments') end
  return host(SHA1, ...)
end

-- Every replica runs the script, and none of them logs for it.
function redis.log(level, ...)
  if select('#', ...) == 0 then fail('redis.log() requires two arguments or more.') end
  if not tonumber(level) then fail('First argument must be a number (log level).') end
  if not (tonumber(level) > -1 and tonumber(level) < 4) then fail('Invalid debug level.') end
end

function redis.setresp(...)
  if select('#', ...) ~= 1 then fail('redis.setresp() requires one argument.') end
  local wanted = tonumber((...))
  if not (wanted and wanted >= 2 and wanted < 4) then fail('RESP version must be 2 or 3.') end
  version = floor(wanted)
  host(SPEAK, version)
end

function redis.acl_check_cmd(...)
  if select('#', ...) == 0 then fail('Please specify at least one argument for this redis lib call') end
  local reply = redis.pcall('${MAY_RUN}', ...)
  if type(reply) == 'table' then error(reply) end
  return reply == 1
end

function redis.replicate_commands() return true end
function redis.set_repl() end
function redis.breakpoint() return false end
function redis.debug() end

local globals = {}
local function copy(names)
  for name in string.gmatch(names, '%S+') do globals[name] = _G[name] end
end
copy('_VERSION assert coroutine error getmetatable ipairs load loadstring next pairs rawequal rawget select tonumber')
copy('tostring type unpack xpcall')
local libraries = {
  math = math, string = string, table = table, redis = redis, cjson = cjson, cmsgpack = cmsgpack, struct = struct,
  bit = bit,
}
for name, library in next, libraries do
  globals[name] = readonly(library)
end
globals._G = readonly(globals)
getmetatable('').__metatable = locked

-- An error of a command is a table, but a script that catches it sees its text.
local function caught(isDone, ...)
  if isDone then return true, ... end
  local problem = ...
  return false, type(problem) == 'table' and type(problem.err) == 'string' and problem.err or problem
end
function globals.pcall(...) return caught(pcall(...)) end
function globals.rawset(to, ...)
  if isReadonly[to] then error(READONLY, 0) end
  return rawset(to, ...)
end
function globals.setmetatable(of, ...)
  if isReadonly[of] then error(READONLY, 0) end
  return setmetatable(of, ...)
end
setmetatable(globals, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})

-- Replies, in the version of the protocol that the client speaks.
local clientVersion = 2
local MAX_REPLY_DEPTH = 1000

local function integer(number)
  if number ~= number or number >= 2 ^ 63 or number < -2 ^ 63 then return '-9223372036854775808' end
  return format('%.0f', (number < 0 and ceil(number) or floor(number)) + 0)
end

local function line(text) return (gsub(text, '[\r\n]', ' ')) .. '\r\n' end
local function bulk(text) return '$' .. #text .. '\r\n' .. text .. '\r\n' end
local function nothing() return clientVersion == 2 and '$-1\r\n' or '_\r\n' end

local encode

local function pairsOf(fields, out, withValues, depth)
  local at, count = #out + 1, 0
  out[at] = ''
  for name, value in next, fields do
    count = count + 1
    encode(name, out, depth)
    if withValues then encode(value, out, depth) end
  end
  if clientVersion == 3 then out[at] = (withValues and '%' or '~') .. count .. '\r\n'
  else out[at] = '*' .. (withValues and 2 * count or count) .. '\r\n' end
end

local function special(value, out, depth)
  local double, map, set = rawget(value, 'double'), rawget(value, 'map'), rawget(value, 'set')
  local big, verbatim = rawget(value, 'big_number'), rawget(value, 'verbatim_string')
  if type(double) == 'number' then
    local text = format('%.17g', double)
    out[#out + 1] = clientVersion == 2 and bulk(text) or ',' .. text .. '\r\n'
  elseif type(map) == 'table' then pairsOf(map, out, true, depth)
  elseif type(set) == 'table' then pairsOf(set, out, false, depth)
  elseif type(big) == 'string' then
    out[#out + 1] = clientVersion == 2 and bulk(line(big):sub(1, -3)) or '(' .. line(big)
  elseif type(verbatim) == 'table' and type(verbatim.string) == 'string' and type(verbatim.format) == 'string' then
    local text, kind = verbatim.string, (verbatim.format .. '   '):sub(1, 3)
    out[#out + 1] = clientVersion == 2 and bulk(text) or '=' .. #text + 4 .. '\r\n' .. kind .. ':' .. text .. '\r\n'
  else return false end
  return true
end

-- Metatables are not asked.
function encode(value, out, depth)
  local kind = type(value)
  if depth > MAX_REPLY_DEPTH then out[#out + 1] = '-ERR reached lua stack limit\r\n'
  elseif kind == 'string' then out[#out + 1] = bulk(value)
  elseif kind == 'number' then out[#out + 1] = ':' .. integer(value) .. '\r\n'
  elseif kind == 'boolean' and version == 3 then
    if clientVersion == 3 then out[#out + 1] = value and '#t\r\n' or '#f\r\n'
    else out[#out + 1] = value and ':1\r\n' or ':0\r\n' end
  elseif kind == 'boolean' and value then out[#out + 1] = ':1\r\n'
  elseif kind ~= 'table' then out[#out + 1] = nothing()
  elseif type(rawget(value, 'err')) == 'string' then out[#out + 1] = '-' .. line(rawget(value, 'err'))
  elseif type(rawget(value, 'ok')) == 'string' then out[#out + 1] = '+' .. line(rawget(value, 'ok'))
  elseif not special(value, out, depth + 1) then
    local at, count = #out + 1, 0
    out[at] = ''
    local element = rawget(value, 1)
    while element ~= nil do
      count = count + 1
      encode(element, out, depth + 1)
      element = rawget(value, count + 1)
    end
    out[at] = '*' .. count .. '\r\n'
  end
end

-- What a script ends with that raises an error: the error, and where it was raised.
local function handler(problem)
  local level, info = 2, getinfo(2, 'Sl')
  while info and info.source ~= '@user_script' do
    level = level + 1
    info = getinfo(level, 'Sl')
  end
  local text = 'ERR ' .. tostring(problem)
  if type(problem) == 'table' then
    text = type(problem.err) == 'string' and problem.err or 'ERR unknown error'
  end
  if info then text = text .. ' script: ' .. host(NAME) .. ', on @user_script:' .. info.currentline .. '.' end
  return text
end

local script

local function run()
  local keys, arguments, seed, spoken = host(INPUT)
  globals.KEYS, globals.ARGV, clientVersion = keys, arguments, spoken
  math.randomseed(seed)
  local isDone, result = xpcall(script, handler)
  if not isDone then return '-' .. line(tostring(result)) end
  local out = {}
  encode(result, out, 1)
  return concat(out)
end

local function compile()
  local text, problem = host(TEXT), nil
  -- The first line may name the language and flags, which concern the host.
  if find(text, '^#!') then text = gsub(text, '^[^\n]*', '') end
  script, problem = loadstring(text, '@user_script')
  return problem
end

setfenv(0, globals._G)
return run, compile
`
