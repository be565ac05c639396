/**
 * The `cjson` library, with the results and error messages of lua-cjson 2.1 as bundled with Redis. It is written in
 * Lua, so its steps are counted like those of the script.
 */
export const CJSON = String.raw`
local char, byte, sub, match = string.char, string.byte, string.sub, string.match
local null = newproxy()

-- What a script sets ends with it.
local settings = { encode_number_precision = 14, encode_max_depth = 1000, decode_max_depth = 1000 }
local keepsBuffer = true
local numberFormat, invalidNumbers = '%.14g', false
local sparse = { converts = false, ratio = 2, safe = 10 }

local escapes = { ['"'] = '\\"', ['\\'] = '\\\\', ['/'] = '\\/', ['\127'] = '\\u007f' }
for code = 0, 31 do escapes[char(code)] = format('\\u%04x', code) end
for name, text in next, { b = '\b', t = '\t', n = '\n', f = '\f', r = '\r' } do escapes[text] = '\\' .. name end

local function quoted(text) return '"' .. gsub(text, '[%z\1-\31"\\/\127]', escapes) .. '"' end

-- How many elements a table has as an array; nil if it is none. Keys from 2^31 on are negative to the original.
local function lengthOf(value)
  local most, count = 0, 0
  for key in next, value do
    if type(key) ~= 'number' or key < 1 or key ~= floor(key) then return nil end
    most, count = key > most and (key < 2 ^ 31 and key or -2 ^ 31) or most, count + 1
  end
  if sparse.ratio > 0 and most > sparse.ratio * count and most > sparse.safe then
    if sparse.converts then return nil end
    error('Cannot serialise table: excessively sparse array', 0)
  end
  return most > 0 and most or nil
end

local function written(number)
  if number - number == 0 then return format(numberFormat, number) end
  if not invalidNumbers then error('Cannot serialise number: must not be NaN or Inf', 0) end
  return invalidNumbers == 'null' and 'null' or format(numberFormat, number)
end

local function put(value, out, depth)
  local kind = type(value)
  if kind == 'string' then out[#out + 1] = quoted(value)
  elseif kind == 'number' then out[#out + 1] = written(value)
  elseif kind == 'boolean' then out[#out + 1] = value and 'true' or 'false'
  elseif value == nil or value == null then out[#out + 1] = 'null'
  elseif kind ~= 'table' then error('Cannot serialise ' .. kind .. ': type not supported', 0)
  else
    if depth > settings.encode_max_depth then error('Cannot serialise, excessive nesting (' .. depth .. ')', 0) end
    local length = lengthOf(value)
    if length then
      for at = 1, length do
        out[#out + 1] = at == 1 and '[' or ','
        put(value[at], out, depth + 1)
      end
      out[#out + 1] = ']'
    else
      local before = '{'
      for key, element in next, value do
        if type(key) == 'number' then out[#out + 1] = before .. '"' .. written(key) .. '":'
        elseif type(key) == 'string' then out[#out + 1] = before .. quoted(key) .. ':'
        else error('Cannot serialise ' .. type(key) .. ': table key must be a number or string', 0) end
        put(element, out, depth + 1)
        before = ','
      end
      out[#out + 1] = before == '{' and '{}' or '}'
    end
  end
end

local function encode(...)
  if select('#', ...) ~= 1 then error("bad argument #1 to 'encode' (expected 1 argument)", 2) end
  local out = {}
  local isDone, problem = pcall(put, (...), out, 1)
  if not isDone then error(problem, 2) end
  return concat(out)
end

local marks = {
  ['{'] = 'T_OBJ_BEGIN', ['}'] = 'T_OBJ_END', ['['] = 'T_ARR_BEGIN', [']'] = 'T_ARR_END',
  [':'] = 'T_COLON', [','] = 'T_COMMA',
}
-- What JSON does not have, unless the script has switched it off.
local readsInvalid = true
local invalid = { '^[+-]?[iI][nN][fF][iI][nN][iI][tT][yY]', '^[+-]?[iI][nN][fF]', '^[+-]?[nN][aA][nN]', '^%-?0[xX]%x+' }
local valid = { '^[+-]?%d+%.?%d*[eE][+-]?%d+', '^[+-]?%d+%.?%d*' }
local function digitsAt(text, start)
  if readsInvalid then
    for at = 1, #invalid do
      local digits = match(text, invalid[at], start)
      if digits then return digits end
    end
  elseif find(text, '^%-?0[xX%d]', start) or find(text, '^%+', start) then return nil end
  return match(text, valid[1], start) or match(text, valid[2], start)
end

local words = { ['true'] = { 'T_BOOLEAN', true }, ['false'] = { 'T_BOOLEAN', false }, null = { 'T_NULL', null } }
local unescapes = { b = '\b', t = '\t', n = '\n', f = '\f', r = '\r', ['"'] = '"', ['\\'] = '\\', ['/'] = '/' }

local function utf8(code)
  if code < 0x80 then return char(code) end
  if code < 0x800 then return char(0xc0 + floor(code / 0x40), 0x80 + code % 0x40) end
  local low = char(0x80 + floor(code / 0x40) % 0x40, 0x80 + code % 0x40)
  if code < 0x10000 then return char(0xe0 + floor(code / 0x1000)) .. low end
  return char(0xf0 + floor(code / 0x40000), 0x80 + floor(code / 0x1000) % 0x40) .. low
end

-- The character that an escape at this place stands for, and where the text goes on; nil if it is none.
local function unescaped(text, at)
  local simple = unescapes[sub(text, at + 1, at + 1)]
  if simple then return simple, at + 2 end
  local digits = match(text, '^u(%x%x%x%x)', at + 1)
  if not digits then return nil end
  local code = tonumber(digits, 16)
  if code < 0xd800 or code > 0xdfff then return utf8(code), at + 6 end
  local low = tonumber(match(text, '^\\u(%x%x%x%x)', at + 6) or '0', 16)
  if code > 0xdbff or low < 0xdc00 or low > 0xdfff then return nil end
  return utf8(0x10000 + (code - 0xd800) * 0x400 + low - 0xdc00), at + 12
end

-- Kind, value, start and end of the next token.
local function stringAt(text, start)
  local out, at = {}, start + 1
  while true do
    local stop = find(text, '["\\%z\1-\31]', at)
    if not stop then return 'unexpected end of string', nil, #text + 1 end
    out[#out + 1] = sub(text, at, stop - 1)
    local found = byte(text, stop)
    if found == 34 then return 'T_STRING', concat(out), start, stop + 1 end
    if found ~= 92 then return 'invalid token', nil, stop end
    local piece, after = unescaped(text, stop)
    if not piece then return 'invalid escape code', nil, stop end
    out[#out + 1], at = piece, after
  end
end

local function token(text, from)
  local start = find(text, '[^ \t\r\n]', from)
  if not start then return 'T_END', nil, #text + 1, #text + 1 end
  local first = sub(text, start, start)
  if marks[first] then return marks[first], nil, start, start + 1 end
  if first == '"' then return stringAt(text, start) end
  local digits = find(first, '[%d+iInN-]') and digitsAt(text, start)
  if digits then return 'T_NUMBER', tonumber(digits), start, start + #digits end
  local word = match(text, '^%l+', start)
  if words[word] then return words[word][1], words[word][2], start, start + #word end
  return find(first, '[%d-]') and 'invalid number' or 'invalid token', nil, start
end

local function expected(what, found, at)
  error('Expected ' .. what .. ' but found ' .. found .. ' at character ' .. at, 0)
end

local values = { T_STRING = true, T_NUMBER = true, T_BOOLEAN = true, T_NULL = true }

local function read(text, depth, kind, value, start, after)
  if values[kind] then return value, after end
  if kind ~= 'T_OBJ_BEGIN' and kind ~= 'T_ARR_BEGIN' then expected('value', kind, start) end
  if depth > settings.decode_max_depth then
    error('Found too many nested data structures (' .. depth .. ') at character ' .. start, 0)
  end
  local isObject, result, count = kind == 'T_OBJ_BEGIN', {}, 0
  local close, name = isObject and 'T_OBJ_END' or 'T_ARR_END', isObject and 'object' or 'array'
  kind, value, start, after = token(text, after)
  if kind == close then return result, after end
  while true do
    local key = count + 1
    if isObject then
      if kind ~= 'T_STRING' then expected('object key string', kind, start) end
      key = value
      kind, value, start, after = token(text, after)
      if kind ~= 'T_COLON' then expected('colon', kind, start) end
      kind, value, start, after = token(text, after)
    end
    value, after = read(text, depth + 1, kind, value, start, after)
    result[key], count = value, count + 1
    kind, value, start, after = token(text, after)
    if kind == close then return result, after end
    if kind ~= 'T_COMMA' then expected('comma or ' .. name .. ' end', kind, start) end
    kind, value, start, after = token(text, after)
  end
end

local function readAll(text)
  local value, after = read(text, 1, token(text, 1))
  local kind, _, start = token(text, after)
  if kind ~= 'T_END' then expected('the end', kind, start) end
  return value
end

local function decode(...)
  if select('#', ...) ~= 1 then error("bad argument #1 to 'decode' (expected 1 argument)", 2) end
  local isDone, value = pcall(readAll, tostring((...)))
  if not isDone then error(value, 2) end
  return value
end

local library = { _NAME = 'cjson', _VERSION = '2.1.0', encode = encode, decode = decode, null = null }

-- An integer of 32 bits, as C takes it from a script.
local function whole(value, name, least, most)
  local number = tonumber(value)
  if not number then
    error(format("bad argument #1 to '%s' (number expected, got %s)", name, type(value)), 3)
  end
  number = (tonumber(format('%d', number)) % 2 ^ 32 + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
  if number >= least and number <= most then return number end
  error(format("bad argument #1 to '%s' (expected integer between %d and %d)", name, least, most), 3)
end

-- A function that returns a number, and changes it first if it gets one.
local function setting(name, least, most, changed)
  library[name] = function(value)
    if value ~= nil then
      settings[name] = whole(value, name, least, most)
      if changed then changed() end
    end
    return settings[name]
  end
end
setting('encode_max_depth', 1, 2 ^ 31 - 1)
setting('decode_max_depth', 1, 2 ^ 31 - 1)
setting('encode_number_precision', 1, 14, function()
  numberFormat = '%.' .. settings.encode_number_precision .. 'g'
end)
function library.encode_keep_buffer(value)
  if value ~= nil then keepsBuffer = value end
  return keepsBuffer
end
function library.encode_invalid_numbers(value)
  if value ~= nil then invalidNumbers = value end
  return invalidNumbers
end
function library.decode_invalid_numbers(value)
  if value ~= nil then readsInvalid = value end
  return readsInvalid
end
function library.encode_sparse_array(converts, ratio, safe)
  if converts ~= nil then sparse.converts = converts end
  if ratio ~= nil then sparse.ratio = whole(ratio, 'encode_sparse_array', 0, 2 ^ 31 - 1) end
  if safe ~= nil then sparse.safe = whole(safe, 'encode_sparse_array', 0, 2 ^ 31 - 1) end
  return sparse.converts, sparse.ratio, sparse.safe
end

return library
`
