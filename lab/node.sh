#!/bin/sh
# The first process of a virtual node in a lab (krglab). lab/node.ts starts this script in new namespaces.
#
# Usage: node.sh NAME CGROUP2 FILES KEPT KIND DISK SEEN COMMAND...
#
# The script gives the node a private /proc, /run, /dev/shm, /dev/pts, cgroup root and boot ID, waits for the
# node's network, and executes COMMAND.
#
#   NAME     the node's host name
#   CGROUP2  the mount point of cgroup v2
#   FILES    a directory whose contents are copied to /run/krg
#   KEPT     a directory for the data that survives a simulated power loss
#   KIND     "made": a node of a preconfigured cluster
#            "bare": a node without a cluster; without DISK, the node still gets a private /etc, /var/lib,
#            /opt and /usr/local
#            "machine": a node that boots the system on DISK; COMMAND is that system's init
#   DISK     the lower directory of an overlay that becomes the node's root file system, with the changes
#            stored in KEPT; if empty, the node uses the machine's own files
#   SEEN     colon-separated paths of the machine that are bind-mounted into the overlay
#
# The script writes its PID, as seen from outside the node, to descriptor 3. krglab writes a line to stdin
# when the network is ready.
set -eu
name=$1 cgroup2=$2 files=$3 kept=$4 kind=$5 disk=$6 seen=$7
shift 7
# Programs from procps and util-linux that the agent needs, and that DISK must therefore provide.
NEEDED='ps mount umount flock chrt unshare nsenter'

# own FOLDER NAME: mounts an overlay of FOLDER at $whole, and bind-mounts the submounts of FOLDER into the
# overlay. Changes to the overlay are stored in KEPT/NAME.
own() {
  whole=$kept/.whole-$2
  mkdir -p "$kept/$2" "$kept/.work-$2" "$whole"
  chmod --reference="$1" "$kept/$2"
  mount -t overlay krg-node -o "lowerdir=$1,upperdir=$kept/$2,workdir=$kept/.work-$2" "$whole"
  for mounted in $(awk -v over="${1%/}/" 'index($5, over) == 1 && $5 !~ "^/((proc|sys|dev|run)(/|$)|$)" { print $5 }' /proc/self/mountinfo); do
    mounted=$(printf %b "$mounted") # mountinfo escapes a space as \040
    mount --bind "$mounted" "$whole/${mounted#"${1%/}/"}" || true # fails if a later mount hides this mount
  done
}

# show PATH: bind-mounts the machine's PATH at the same path under $whole.
show() {
  mkdir -p "$whole${1%/*}"
  [ ! -d "$1" ] || mkdir -p "$whole$1"
  [ -e "$whole$1" ] || : >"$whole$1"
  mount --rbind "$1" "$whole$1"
}

# own_hardware: creates a private /dev and /sys as a container manager would, because systemd modifies both.
# Sysctls that affect the whole kernel are made read-only.
own_hardware() {
  mount -t tmpfs -o nosuid,mode=755 dev /dev
  for device in null:3 zero:5 full:7 random:8 urandom:9; do mknod -m 666 "/dev/${device%:*}" c 1 "${device#*:}"; done
  mknod -m 666 /dev/tty c 5 0
  mknod -m 666 /dev/fuse c 10 229
  mkdir /dev/shm /dev/pts /dev/net
  mknod -m 666 /dev/net/tun c 10 200
  : >/dev/ptmx
  for link in fd stdin:fd/0 stdout:fd/1 stderr:fd/2; do ln -s "/proc/self/${link#*:}" "/dev/${link%:*}"; done
  mount -t sysfs -o ro,nosuid,nodev,noexec sysfs /sys # read-only, or udev would retrigger all host devices
  mount -t cgroup2 -o nosuid,nodev,noexec cgroup2 /sys/fs/cgroup
  for settings in fs vm kernel; do
    mount --bind "/proc/sys/$settings" "/proc/sys/$settings"
    mount -o remount,bind,ro "/proc/sys/$settings"
  done
  for own in pid_max ns_last_pid; do
    mount --bind "/proc/sys/kernel/$own" "/proc/sys/kernel/$own"
    mount -o remount,bind,rw "/proc/sys/kernel/$own"
  done
}

read -r pid _ </proc/self/stat # still the machine's /proc; "read" is a builtin, so self is this shell
echo "$pid" >&3

echo "$name" >/proc/sys/kernel/hostname
mount -t proc -o nosuid,nodev,noexec proc /proc

# The inherited mount shows the machine's whole cgroup hierarchy. If unmounting fails, the new mount hides it.
umount "$cgroup2" 2>/dev/null || true
mount -t cgroup2 -o nosuid,nodev,noexec cgroup2 "$cgroup2"

if [ -n "$disk" ]; then
  own "$disk" disk
  IFS=:
  for path in $seen; do show "$path"; done
  unset IFS
  lacks=''
  [ "$kind" != machine ] || NEEDED=/sbin/init
  [ "$disk" = / ] || lacks=$(chroot "$whole" sh -c 'for each; do command -v "$each" >&2 || printf " %s" "$each"; done' sh $NEEDED 2>/dev/null) || lacks=" sh"
  [ -z "$lacks" ] || { echo "krglab: $disk lacks programs that a node needs:$lacks" >&2 && exit 1; }
  [ "$kind" != machine ] || echo "$name" >"$whole/etc/hostname"
elif [ "$kind" = bare ]; then
  for folder in /etc /var/lib /opt /usr/local; do # krgadm install writes to /usr/local
    own "$folder" "${folder##*/}"
    mount --move "$whole" "$folder"
  done
fi

cd "$files" # keeps the directory reachable after the new /run hides its path
mount -t tmpfs -o nosuid,nodev,mode=755 run /run
if [ "$kind" != machine ]; then
  mkdir -m 755 /run/krg
  cp -R . /run/krg
  : >/run/krg/admit-outside-callers # krgview and the tests call the agent from the machine
  ln -s /proc/1/fd/1 /run/krg/krgd.log
fi
cd -P "../${kept##*/}" # relative, because the new /run hides the absolute path
if [ "$kind" = made ]; then
  ln -s "$name" /run/krg/node # a migrated process sees its home node's host name; this link names the real node
  mkdir -p -m 700 krg /run/krg/lib
  mount -c --bind krg /run/krg/lib
fi
if [ -n "$disk" ]; then cd -P .whole-disk; else cd /; fi

[ "$kind" != machine ] || own_hardware
mount -t tmpfs -o nosuid,nodev,mode=1777 shm /dev/shm
mount -t devpts -o nosuid,noexec,newinstance,ptmxmode=666,mode=620,gid=5 devpts /dev/pts
mount --bind /dev/pts/ptmx /dev/ptmx

# Make /dev/fuse accessible to all users, as udev would. The machine's device may be restricted to root.
if [ -c /dev/fuse ] && mkdir /run/devices && mount -t tmpfs -o nosuid,noexec,mode=755 devices /run/devices && mknod -m 666 /run/devices/fuse c 10 229; then
  mount --bind /run/devices/fuse /dev/fuse
fi

# All nodes share one kernel, but each node needs a new boot ID at every boot.
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id

# Enable IPv6 regardless of the machine's settings. Disable duplicate address detection and router
# solicitations, which would only add noise: node addresses are unique, and the lab has no router.
for scope in all default; do
  for setting in disable_ipv6 accept_dad router_solicitations; do
    file=/proc/sys/net/ipv6/conf/$scope/$setting
    [ ! -e "$file" ] || echo 0 >"$file"
  done
done

if [ -n "$disk" ]; then
  for folder in proc sys dev run; do
    mkdir -p "$folder"
    mount -c --rbind "/$folder" "$folder"
  done
  pivot_root . .
  umount -l . # detach the machine's root file system
fi

mount --make-rshared / # as under systemd, later mounts propagate to child mount namespaces

read -r _ # wait for the network; on end of file, krglab has exited, and set -e ends the node
if [ "$kind" = machine ]; then
  printf R >&3
  exec env -i container=krglab PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@" </dev/null 3>&-
fi
exec "$@" </dev/null
