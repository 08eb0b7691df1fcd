# Sourced by the scripts that crash a program on a real ext4. They need root, loop devices, e2fsprogs, strace and Python 3.
#
# The current directory becomes a temporary one, which is removed at the exit. The ext4 is mounted at `disk` in it.
set -euo pipefail
work=$(mktemp -d)
cd "$work"
mkdir disk
trap 'cd /; umount --quiet "$work/disk" || true; rm -rf "$work"' EXIT

pip_install() {
  python3 -m pip install --quiet --disable-pip-version-check --root-user-action ignore --target packages "$1"
  export PYTHONPATH=$work/packages
}

# Mounts an empty file system with default options.
new_disk() {
  umount --quiet disk || true
  rm -f image
  truncate --size 128M image
  mkfs.ext4 -q -b 4096 image
  mount -o loop image disk
}

# Leaves only this much free space, such as 5M or 0.
fill_disk() {
  [ "$1" = 0 ] || fallocate --length "$1" disk/spare
  # A sync releases reserved blocks, so one pass is not enough.
  for _ in 1 2 3; do
    dd if=/dev/zero bs=4K >>disk/filler 2>/dev/null || sync --file-system disk
  done
  rm -f disk/spare
  sync --file-system disk
}

# Goes on with a copy of the live device. The copy lacks all that ext4 has not yet written. Arguments go to mount.
cut_power() {
  cp image copy
  umount disk
  mv copy image
  mount -o loop "$@" image disk
}

# Usage: kill_before CALLS PATH COMMAND...
#
# Kills the command before its first such system call on the path. Fails if there is no such call.
kill_before() {
  local code=0
  { strace -f -o /dev/null -P "$work/$2" -e "inject=$1:signal=KILL" "${@:3}" || code=$?; } 2>/dev/null
  [ "$code" = 137 ]
}

# Prints a label, and the last line of a command that may fail.
show() {
  echo "$1: $("${@:2}" 2>&1 | grep . | tail -n 1)"
}
