#!/usr/bin/env bash
# Tarantool with its default settings loses acknowledged writes in a power cut, or fails to start after it. Needs
# Debian's tarantool, and root.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
begin tarantool mkfs.ext4

cat > server.lua <<'END'
local i = tonumber(arg[1])
box.cfg{
  listen = '127.0.0.1:2640' .. i, replication = {'127.0.0.1:26401', '127.0.0.1:26402', '127.0.0.1:26403'},
  replication_synchro_quorum = 2, work_dir = arg[1], read_only = i > 1,
}
if i == 1 then
  box.once('schema', function()
    box.schema.user.grant('guest', 'super')
    box.schema.space.create('t', {is_sync = true}):create_index('pk')
  end)
end
END
cat > put.lua <<'END'
local space, good = require('net.box').connect(26401).space.t, 0
for key = tonumber(arg[1]), tonumber(arg[2]) do
  if pcall(space.replace, space, {key}) then good = good + 1 end
end
print('put: ' .. good)
os.exit()
END
start() {
  tarantool server.lua "$1" 2>> "$1.log" &
  pid[$1]=$!
}

echo 'All lose power after the second put; the first is synced.'
each disk
each start
sleep 8
tarantool put.lua 1 50
each sync -f
tarantool put.lua 51 250
power_cut
sleep 10
count="print('kept: ' .. require('net.box').connect(26401).space.t:count()) os.exit()"
tarantool -e "$count" 2> /dev/null || echo 'the cluster is unavailable'
grep -h 'invalid magic' ./?.log
