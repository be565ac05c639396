#!/usr/bin/env bash
# Expected: With `persistence true`, the MQTT broker Mosquitto persists a QoS 2 ("exactly once") message before
#   acknowledging it.
# Actual: It saves its state only every 30 minutes and on a clean shutdown. A crash loses queued messages for offline
#   devices, retained messages and subscriptions.
# Versions: Mosquitto 2.0.11 (Debian 12).
# Impact: If the broker loses power, sleeping devices never receive messages that the sender has already deleted.
# Workaround: `autosave_interval 1` saves every second, but messages acknowledged since the last save are still lost.
# Needs: apt-get install mosquitto mosquitto-clients
set -euo pipefail
PATH=$PATH:/usr/sbin
type mosquitto mosquitto_pub mosquitto_sub >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
printf '%s\n' 'listener 26518 127.0.0.1' 'allow_anonymous true' 'persistence true' "persistence_location $PWD/" \
  'user root' >broker.conf
start() {
  mosquitto -c broker.conf >>server.log 2>&1 &
  server=$!
  until publish hello hello 2>/dev/null; do sleep 0.1; done
}
publish() { mosquitto_pub --port 26518 --qos 2 --topic "$1" --message "$2"; }
device() { mosquitto_sub --port 26518 --id device --disable-clean-session --qos 2 --topic alarm "$@"; }
# Publishes while the device is offline, stops the broker with a signal, and prints what the device then receives.
after() {
  start
  device -E
  publish alarm "$1"
  kill -s "$1" $server
  wait $server 2>/dev/null || true
  start
  device -C 1 -W 2 2>/dev/null || true
  kill $server
  wait $server || true
}
stopped=$(after TERM)
crashed=$(after KILL)
echo "$(mosquitto -h | head -1), confirmed alarms: after a stop the device gets '$stopped', after a crash '$crashed'"
[ "$stopped" = TERM ] && [ -z "$crashed" ]
