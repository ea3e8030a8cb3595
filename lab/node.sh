#!/bin/sh
# node.sh NAME CGROUP2 FILES KEPT KIND DISK SEEN COMMAND...: the first process of a virtual node, in fresh namespaces. Gives the
# node its own /proc, /run, /dev/shm, terminals, cgroup root and boot id, waits for its network, and becomes COMMAND.
# With DISK, a directory, all its other files are its own, too: those of DISK, with what the node changes kept in KEPT; only
# the paths in SEEN, separated by colons, it has from the machine. Without, they are the machine's; of KIND "bare" it has its
# own /etc, /var/lib, /opt and /usr/local. Of KIND "machine" it boots the system on its disk, and COMMAND is that one's init.
# Descriptor 3 takes the PID as the machine sees it; a line on stdin says that the network is there.
set -eu
name=$1 cgroup2=$2 files=$3 kept=$4 kind=$5 disk=$6 seen=$7
shift 7
# By the agent, from another distribution's packages: procps, util-linux.
NEEDED='ps mount umount flock chrt unshare nsenter'

# own FOLDER NAME: makes $whole, which is FOLDER with all that is mounted in it; what is written there goes to KEPT/NAME.
own() {
  whole=$kept/.whole-$2
  mkdir -p "$kept/$2" "$kept/.work-$2" "$whole"
  chmod --reference="$1" "$kept/$2"
  mount -t overlay krg-node -o "lowerdir=$1,upperdir=$kept/$2,workdir=$kept/.work-$2" "$whole"
  for mounted in $(awk -v over="${1%/}/" 'index($5, over) == 1 && $5 !~ "^/((proc|sys|dev|run)(/|$)|$)" { print $5 }' /proc/self/mountinfo); do
    mounted=$(printf %b "$mounted") # a space is \040
    mount --bind "$mounted" "$whole/${mounted#"${1%/}/"}" || true # buried under another one
  done
}

# show PATH: the machine's, in $whole.
show() {
  mkdir -p "$whole${1%/*}"
  [ ! -d "$1" ] || mkdir -p "$whole$1"
  [ -e "$whole$1" ] || : >"$whole$1"
  mount --rbind "$1" "$whole$1"
}

# own_hardware: /dev and /sys as a container manager makes them, since systemd changes what it finds there. Settings that belong
# to the whole kernel can only be read.
own_hardware() {
  mount -t tmpfs -o nosuid,mode=755 dev /dev
  for device in null:3 zero:5 full:7 random:8 urandom:9; do mknod -m 666 "/dev/${device%:*}" c 1 "${device#*:}"; done
  mknod -m 666 /dev/tty c 5 0
  mknod -m 666 /dev/fuse c 10 229
  mkdir /dev/shm /dev/pts /dev/net
  mknod -m 666 /dev/net/tun c 10 200
  : >/dev/ptmx
  for link in fd stdin:fd/0 stdout:fd/1 stderr:fd/2; do ln -s "/proc/self/${link#*:}" "/dev/${link%:*}"; done
  mount -t sysfs -o ro,nosuid,nodev,noexec sysfs /sys # else udev would ask for all devices of the machine anew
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

read -r pid _ </proc/self/stat # still the machine's /proc; "read" is the shell itself
echo "$pid" >&3

echo "$name" >/proc/sys/kernel/hostname
mount -t proc -o nosuid,nodev,noexec proc /proc

# The old mount shows the machine's hierarchy; where it cannot go it is covered.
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
  for folder in /etc /var/lib /opt /usr/local; do # krgadm install puts things into the last
    own "$folder" "${folder##*/}"
    mount --move "$whole" "$folder"
  done
fi

cd "$files" # stays reachable under the new /run
mount -t tmpfs -o nosuid,nodev,mode=755 run /run
if [ "$kind" != machine ]; then
  mkdir -m 755 /run/krg
  cp -R . /run/krg
  ln -s /proc/1/fd/1 /run/krg/krgd.log
fi
cd -P "../${kept##*/}" # its whole path is covered
if [ "$kind" = made ]; then
  ln -s "$name" /run/krg/node # a program that is away has the host name of its home
  mkdir -p -m 700 krg /run/krg/lib
  mount -c --bind krg /run/krg/lib
fi
if [ -n "$disk" ]; then cd -P .whole-disk; else cd /; fi

[ "$kind" != machine ] || own_hardware
mount -t tmpfs -o nosuid,nodev,mode=1777 shm /dev/shm
mount -t devpts -o nosuid,noexec,newinstance,ptmxmode=666,mode=620,gid=5 devpts /dev/pts
mount --bind /dev/pts/ptmx /dev/ptmx

# For everybody, as udev leaves it; the machine's own may be root's.
if [ -c /dev/fuse ] && mkdir /run/devices && mount -t tmpfs -o nosuid,noexec,mode=755 devices /run/devices && mknod -m 666 /run/devices/fuse c 10 229; then
  mount --bind /run/devices/fuse /dev/fuse
fi

# All nodes share one kernel, but each boots by itself.
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id

# With IPv6, whatever the machine has. Nobody else can have a node's address, and there is no router: asking for either would only
# make noise.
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
  umount -l . # the machine's
fi

mount --make-rshared / # as systemd has it: what is mounted later is seen in the namespaces below this one

read -r _ # end of file instead: whoever started the node is gone, and so is the node
if [ "$kind" = machine ]; then
  printf R >&3
  exec env -i container=krglab PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@" </dev/null 3>&-
fi
exec "$@" </dev/null
