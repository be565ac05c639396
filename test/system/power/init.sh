#!/box/busybox sh
# Process 1 of the guest. It mounts the host's directories, and then serves two serial ports.
# shellcheck shell=dash
export PATH=/node/bin:/box:/usr/bin:/usr/sbin NODE_PATH=/node_modules
/box/busybox --install -s /box
mkdir -p /proc /sys /dev /tmp /etc /usr /node /node_modules /shared /d0 /d1 /d2 /d3
mount -t proc none /proc
mount -t sysfs none /sys
mount -t devtmpfs none /dev
for module in /modules/*; do insmod "$module"; done
for name in usr node node_modules; do mount -t 9p -o trans=virtio,msize=512000,ro,cache=loose $name /$name; done
mount -t 9p -o trans=virtio,msize=512000 shared /shared
ln -s usr/lib usr/lib64 usr/bin /
ifconfig lo up

# Runs each line that begins with "run". Any other line was meant for a program that has ended.
serve() {
  # Until the host connects, a write blocks, but a read would find the end of the input.
  echo
  while read -r verb line; do
    [ "$verb" = run ] || continue
    (eval "$line")
    printf '\nexit code %s\n' $?
  done
}
for port in /dev/vport*; do serve <>"$port" >&0 2>&0 & done
echo 'the guest is up'
wait
