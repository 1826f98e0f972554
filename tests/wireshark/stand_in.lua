-- Runs the dissector without Wireshark, for a version of Lua that no available Wireshark embeds.
--
--     lua5.1 stand_in.lua DISSECTOR DATAGRAMS
--
-- DATAGRAMS has one uncompressed datagram per line, in hex. Prints the Info column of each datagram.
-- luacheck: std min, globals Proto ProtoField ProtoExpert Field DissectorTable UInt64 expert register_postdissector

-- Accepts every field access and call, and stands in for the parts of the API that only display something.
local anything = {}
setmetatable(anything, { __index = function() return anything end, __call = function() return anything end })
local function nothing() end

local protocols = {}
function Proto(name)
  protocols[name] = { register_heuristic = nothing }
  return protocols[name]
end
ProtoField, ProtoExpert, DissectorTable, UInt64, expert = anything, anything, anything, anything, anything
Field, register_postdissector = { new = function() return nothing end }, nothing

local function buffer(bytes)
  local function raw(_, offset, length) return bytes:sub((offset or 0) + 1, length and offset + length) end
  local function range(_, offset, length) return buffer(raw(nil, offset, length)) end
  local function len() return #bytes end
  local methods = { raw = raw, range = range, len = len, reported_len = len }
  function methods.string() return bytes end
  function methods.offset() return 28 end
  return setmetatable(methods, { __call = range })
end

dofile(arg[1])
local info = { clear_fence = nothing, set = function(_, text) print(text) end }
for line in io.lines(arg[2]) do
  local bytes = line:gsub("..", function(digits) return string.char(tonumber(digits, 16)) end)
  local pinfo = { caplen = 28 + #bytes, len = 28 + #bytes, cols = { protocol = anything, info = info } }
  protocols.mgp.dissector(buffer(bytes), pinfo, anything)
end
