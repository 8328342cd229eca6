-- Runs the command in ARGV[2] on a key. Each string of the reply with more than ARGV[1] bytes becomes {length, start}.
local limit = tonumber(ARGV[1])

local function cut(value)
  if type(value) == 'table' then
    for index, element in ipairs(value) do
      value[index] = cut(element)
    end
  elseif type(value) == 'string' and #value > limit then
    return { #value, string.sub(value, 1, limit) }
  elseif type(value) == 'number' and value >= 2 ^ 53 then
    error('Lua cannot hold this number exactly')
  end
  return value
end

return cut(redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3)))
