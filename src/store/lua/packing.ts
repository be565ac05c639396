/**
 * The `cmsgpack` and `struct` libraries, with the results and error messages of lua-cmsgpack 0.4.0 and struct 0.2 as
 * bundled with Redis. As in cjson.ts, they are written in Lua, so their steps are counted. They share the helpers that
 * convert between numbers and bytes.
 */
export const PACKING = String.raw`
local char, byte, sub, reverse, rep = string.char, string.byte, string.sub, string.reverse, string.rep
local frexp, ldexp = math.frexp, math.ldexp

local function wrong(at, name, problem) error(format("bad argument #%d to '%s' (%s)", at, name, problem), 0) end
local function needed(value, at, name, kind)
  local found = kind == 'number' and tonumber(value) or kind == 'string' and (type(value) == 'string' or
    type(value) == 'number') and tostring(value)
  if found then return found end
  local given = value == nil and name ~= 'pack' and 'no value' or type(value)
  wrong(at, name, format('%s expected, got %s', kind, given))
end

-- For these the original names no line.
local NO_KEY, NO_NUMBER = 'table index is nil', 'table index is NaN'
-- What a library offers: its errors name the line of the script that has called it.
local function ended(isDone, ...)
  if isDone then return ... end
  local problem = ...
  error(problem, (problem == NO_KEY or problem == NO_NUMBER) and 0 or 3)
end
local function offered(call) return function(...) return ended(pcall(call, ...)) end end

-- An integer in so many bytes, the highest first. Negative ones begin with ones up to 64 bits.
local function wholeBytes(number, size)
  local out = {}
  for at = size, 1, -1 do
    out[at] = char(number % 256)
    number = floor(number / 256)
    if size - at == 7 then number = 0 end
  end
  return concat(out)
end

local function wholeFrom(text, from, size, isSigned)
  local number = 0
  local first = size > 8 and from + size - 8 or from
  for at = first, from + size - 1, 4 do
    -- Four at a time: each sum is exact, and only the last one is rounded.
    local part, width = 0, 1
    for i = at, at + 3 < from + size and at + 3 or from + size - 1 do
      part, width = part * 256 + byte(text, i), width * 256
    end
    if at == first and isSigned and byte(text, first) > 127 then part = part - width end
    number = number * width + part
  end
  return number
end

-- As IEEE 754 has it, the highest byte first; in 4 bytes rounded to the nearest one, half to even.
local function floatBytes(number, size)
  local exponentBits, digits = 11, 53
  if size == 4 then exponentBits, digits = 8, 24 end
  local bias = 2 ^ (exponentBits - 1) - 1
  local sign = (number < 0 or 1 / number < 0) and 1 or 0
  local exponent, mantissa
  if number ~= number then sign, exponent, mantissa = 1, 2 * bias + 1, 2 ^ (digits - 2)
  elseif number == 0 then exponent, mantissa = 0, 0
  elseif number == 1 / 0 or number == -1 / 0 then exponent, mantissa = 2 * bias + 1, 0
  else
    local fraction, power = frexp(number < 0 and -number or number)
    exponent = power + bias - 1
    local width = digits
    if exponent < 1 then width, exponent = digits + exponent - 1, 0 end
    mantissa = ldexp(fraction, width)
    local whole = floor(mantissa)
    local rest = mantissa - whole
    if rest > 0.5 or (rest == 0.5 and whole % 2 == 1) then whole = whole + 1 end
    -- The highest digit is not written; rounding may have made one more.
    mantissa = exponent == 0 and whole or whole - 2 ^ (digits - 1)
    if mantissa >= 2 ^ (digits - 1) then mantissa, exponent = 0, exponent + 1 end
    if exponent > 2 * bias then mantissa, exponent = 0, 2 * bias + 1 end
  end
  local high = sign * 2 ^ exponentBits + exponent
  if size == 4 then return wholeBytes(high * 2 ^ 23 + mantissa, 4) end
  return wholeBytes(high * 2 ^ 20 + floor(mantissa / 2 ^ 32), 4) .. wholeBytes(mantissa % 2 ^ 32, 4)
end

local function floatFrom(text, from, size)
  local exponentBits, digits = 11, 53
  if size == 4 then exponentBits, digits = 8, 24 end
  local high = wholeFrom(text, from, 4)
  local mantissa = size == 4 and high % 2 ^ 23 or high % 2 ^ 20 * 2 ^ 32 + wholeFrom(text, from + 4, 4)
  high = floor(high / (size == 4 and 2 ^ 23 or 2 ^ 20))
  local exponent, sign = high % 2 ^ exponentBits, high >= 2 ^ exponentBits and -1 or 1
  local most = 2 ^ exponentBits - 1
  if exponent == most then return mantissa == 0 and sign / 0 or 0 / 0 end
  if exponent == 0 then return sign * ldexp(mantissa, 3 - digits - 2 ^ (exponentBits - 1)) end
  return sign * ldexp(mantissa + 2 ^ (digits - 1), exponent - digits + 2 - 2 ^ (exponentBits - 1))
end

local function isWhole(number) return number == floor(number) and number >= -2 ^ 63 and number < 2 ^ 63 end

-- How many elements a table has as an array; nil if it is none.
local function elementsIn(value)
  local most, count = 0, 0
  for key in next, value do
    if type(key) ~= 'number' or key <= 0 or not isWhole(key) then return nil end
    most, count = key > most and key or most, count + 1
  end
  return most == count and count or nil
end

local function wholeMessage(number)
  if number >= 0 then
    if number < 128 then return char(number) end
    if number < 2 ^ 8 then return '\204' .. char(number) end
    if number < 2 ^ 16 then return '\205' .. wholeBytes(number, 2) end
    if number < 2 ^ 32 then return '\206' .. wholeBytes(number, 4) end
    return '\207' .. wholeBytes(number, 8)
  end
  if number >= -32 then return char(number + 256) end
  if number >= -2 ^ 7 then return '\208' .. char(number + 256) end
  if number >= -2 ^ 15 then return '\209' .. wholeBytes(number, 2) end
  if number >= -2 ^ 31 then return '\210' .. wholeBytes(number, 4) end
  return '\211' .. wholeBytes(number, 8)
end

local function lengthMessage(length, few, short, middle, long)
  if length < few[2] then return char(few[1] + length) end
  if short and length < 2 ^ 8 then return short .. char(length) end
  if length < 2 ^ 16 then return middle .. wholeBytes(length, 2) end
  return long .. wholeBytes(length, 4)
end
local fewBytes, fewElements, fewPairs = { 160, 32 }, { 144, 16 }, { 128, 16 }

local function put(value, out, depth)
  local kind = type(value)
  local at = #out + 1
  if kind == 'string' then
    out[at] = lengthMessage(#value, fewBytes, '\217', '\218', '\219')
    out[at + 1] = value
  elseif kind == 'number' then
    if isWhole(value) then out[at] = wholeMessage(value)
    else
      local short = floatBytes(value, 4)
      out[at] = floatFrom(short, 1, 4) == value and '\202' .. short or '\203' .. floatBytes(value, 8)
    end
  elseif kind == 'boolean' then out[at] = value and '\195' or '\194'
  elseif kind ~= 'table' or depth == 16 then out[at] = '\192'
  else
    local length = elementsIn(value)
    if length then
      out[at] = lengthMessage(length, fewElements, nil, '\220', '\221')
      for i = 1, length do put(value[i], out, depth + 1) end
    else
      length = 0
      for _ in next, value do length = length + 1 end
      out[at] = lengthMessage(length, fewPairs, nil, '\222', '\223')
      for key, element in next, value do
        put(key, out, depth + 1)
        put(element, out, depth + 1)
      end
    end
  end
end

local MISSING, BAD = 'Missing bytes in input.', 'Bad data format in input.'
local read

local function many(text, at, count, isMap)
  local result = {}
  for i = 1, count do
    local key = i
    local value
    if isMap then key, at = read(text, at) end
    value, at = read(text, at)
    if key == nil or key ~= key then error(key == nil and NO_KEY or NO_NUMBER, 0) end
    result[key] = value
  end
  return result, at
end

-- The kinds that a length of so many bytes follows, then the numbers in so many bytes. Integers of 64 bits count
-- as signed, as for the original.
local strings, arrays, maps = { [217] = 1, [218] = 2, [219] = 4 }, { [220] = 2, [221] = 4 }, { [222] = 2, [223] = 4 }
local wholes = { [204] = 1, [205] = 2, [206] = 4, [207] = 8, [208] = 1, [209] = 2, [210] = 4, [211] = 8 }

-- A value, and where the next one begins.
function read(text, at)
  local function need(size) if at + size - 1 > #text then error(MISSING, 0) end end
  need(1)
  local kind = byte(text, at)
  at = at + 1
  if kind < 128 then return kind, at end
  if kind >= 224 then return kind - 256, at end
  if kind < 144 then return many(text, at, kind - 128, true) end
  if kind < 160 then return many(text, at, kind - 144, false) end
  local length = kind < 192 and kind - 160
  if length then need(length) return sub(text, at, at + length - 1), at + length end
  if kind == 192 then return nil, at end
  if kind == 194 or kind == 195 then return kind == 195, at end
  if kind == 202 or kind == 203 then
    local size = kind == 202 and 4 or 8
    need(size)
    return floatFrom(text, at, size), at + size
  end
  local size = wholes[kind]
  if size then need(size) return wholeFrom(text, at, size, kind >= 207), at + size end
  size = strings[kind] or arrays[kind] or maps[kind]
  if not size then error(BAD, 0) end
  need(size)
  length = wholeFrom(text, at, size)
  at = at + size
  if not strings[kind] then return many(text, at, length, maps[kind]) end
  need(length)
  return sub(text, at, at + length - 1), at + length
end

-- Up to so many values from an offset on, behind where the next one is; only all of them for 0 and 0.
local function unpacked(text, most, offset)
  if offset < 0 or most < 0 then
    error(format('Invalid request to unpack with offset of %d and limit of %d.', offset, #text), 0)
  end
  if offset > #text then error(format('Start offset %d greater than input length %d.', offset, #text), 0) end
  local values, count, at = {}, 0, offset + 1
  local areAll = most == 0 and offset == 0
  while at <= #text and (areAll or count < most) do
    count = count + 1
    values[count], at = read(text, at)
  end
  if not areAll then return at > #text and -1 or at - 1, unpack(values, 1, count) end
  return unpack(values, 1, count)
end

local cmsgpack = {
  _NAME = 'cmsgpack', _VERSION = 'lua-cmsgpack 0.4.0', _COPYRIGHT = 'Copyright (C) 2012, Salvatore Sanfilippo',
  _DESCRIPTION = 'MessagePack C implementation for Lua',
}
cmsgpack.pack = offered(function(...)
  local count = select('#', ...)
  if count == 0 then wrong(0, 'pack', 'MessagePack pack needs input.') end
  local out = {}
  for i = 1, count do put((select(i, ...)), out, 0) end
  return concat(out)
end)
cmsgpack.unpack = offered(function(text) return unpacked(needed(text, 1, 'unpack', 'string'), 0, 0) end)
cmsgpack.unpack_one = offered(function(text, offset)
  return unpacked(needed(text, 1, 'unpack_one', 'string'), 1, offset or 0)
end)
cmsgpack.unpack_limit = offered(function(text, most, offset)
  text = needed(text, 1, 'unpack_limit', 'string')
  return unpacked(text, needed(most, 2, 'unpack_limit', 'number'), offset or 0)
end)

local struct, AND = {}, BIT + 3
local sizes = { b = 1, B = 1, h = 2, H = 2, l = 8, L = 8, T = 8, f = 4, d = 8, x = 1 }
local isInteger = { b = true, B = true, h = true, H = true, l = true, L = true, T = true, i = true, I = true }

-- Each option of a format with its size, and the zeros that align it behind so many bytes.
local function options(text, name)
  local at, isBig, alignment = 1, false, 1
  local function number(otherwise)
    local digits = string.match(text, '^%d+', at)
    if not digits then return otherwise end
    at = at + #digits
    return tonumber(digits)
  end
  return function(length)
    while at <= #text do
      local option = sub(text, at, at)
      at = at + 1
      local size = sizes[option] or 0
      if option == 'c' then size = number(1)
      elseif option == 'i' or option == 'I' then
        size = number(4)
        if size > 32 then error(format('integral size %d is larger than limit of %d', size, 32), 0) end
      end
      if option == '>' or option == '<' then isBig = option == '>'
      elseif option == '!' then
        alignment = number(8)
        if alignment == 0 or frexp(alignment) ~= 0.5 then
          error(format('alignment %d is not a power of 2', alignment), 0)
        end
      elseif option ~= ' ' then
        if not (sizes[option] or option == 'c' or option == 's' or isInteger[option]) and name ~= 'size' then
          wrong(1, name, format("invalid format option '%s'", option))
        end
        local unit, zeros = size > alignment and alignment or size, 0
        -- What the original does also where the size is no power of 2.
        if unit > 1 and option ~= 'c' then zeros = host(AND, unit - host(AND, length, unit - 1), unit - 1) end
        return option, size, zeros, isBig
      end
    end
  end
end

struct.pack = offered(function(text, ...)
  local nextOption, out, length, arg = options(needed(text, 1, 'pack', 'string'), 'pack'), {}, 0, 1
  for option, size, zeros, isBig in function() return nextOption(length) end do
    out[#out + 1] = rep('\0', zeros)
    local value = (select(arg, ...))
    if option == 'x' then out[#out + 1] = '\0'
    elseif option == 'c' or option == 's' then
      value = needed(value, arg + 1, 'pack', 'string')
      if size == 0 then size = #value end
      if #value < size then wrong(arg + 2, 'pack', 'string too short') end
      out[#out + 1] = sub(value, 1, size)
      if option == 's' then out[#out + 1], size = '\0', size + 1 end
    else
      value = needed(value, arg + 1, 'pack', 'number')
      -- As processors convert what has no such number.
      if isInteger[option] and not (value >= -2 ^ 63 and value < 2 ^ 64) then value = value > 0 and 0 or -2 ^ 63 end
      local bytes = isInteger[option] and wholeBytes(value < 0 and ceil(value) or floor(value), size) or
        floatBytes(value, size)
      out[#out + 1] = isBig and bytes or reverse(bytes)
    end
    if option ~= 'x' then arg = arg + 1 end
    length = length + zeros + size
  end
  return concat(out)
end)

struct.unpack = offered(function(text, data, from)
  text, data = needed(text, 1, 'unpack', 'string'), needed(data, 2, 'unpack', 'string')
  local at = (from or 1) - 1
  if at < 0 then wrong(3, 'unpack', 'offset must be 1 or greater') end
  local nextOption, values, count = options(text, 'unpack'), {}, 0
  local function need(size) if at + size > #data then wrong(2, 'unpack', 'data string too short') end end
  for option, size, zeros, isBig in function() return nextOption(at) end do
    at = at + zeros
    need(size)
    if option == 's' then
      local stop = find(data, '\0', at + 1, true)
      if not stop then error('unfinished string in data', 0) end
      count, size = count + 1, stop - at
      values[count] = sub(data, at + 1, stop - 1)
    elseif option == 'c' then
      if size == 0 then
        size = tonumber(values[count])
        if count == 0 or not size then error("format 'c0' needs a previous size", 0) end
        size = size > -1 and floor(size > 0 and size or 0) or 2 ^ 63
        count = count - 1
        need(size)
      end
      count = count + 1
      values[count] = sub(data, at + 1, at + size)
    elseif option ~= 'x' then
      local bytes = sub(data, at + 1, at + size)
      if not isBig then bytes = reverse(bytes) end
      count = count + 1
      values[count] = isInteger[option] and wholeFrom(bytes, 1, size, option == 'b' or option == 'h' or
        option == 'l' or option == 'i') or floatFrom(bytes, 1, size)
    end
    at = at + size
  end
  values[count + 1] = at + 1
  return unpack(values, 1, count + 1)
end)

struct.size = offered(function(text)
  local nextOption, length = options(needed(text, 1, 'size', 'string'), 'size'), 0
  for option, size, zeros in function() return nextOption(length) end do
    if option == 's' or (option == 'c' and size == 0) then
      wrong(1, 'size', format("option '%s' has no fixed size", option == 's' and 's' or 'c0'))
    end
    length = length + zeros + size
  end
  return length
end)

return cmsgpack, struct
`
