-- Runs the command in ARGV[3] on a key. Returns the length of the reply, and ARGV[2] bytes from the offset ARGV[1].
local text = redis.call(ARGV[3], KEYS[1], unpack(ARGV, 4))
return text and { #text, string.sub(text, ARGV[1] + 1, ARGV[1] + ARGV[2]) }
