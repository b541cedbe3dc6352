#!/bin/sh
# Starts fnd in the image that the Dockerfile builds.

# The executable would die of SIGILL before it could say this. Only x64 has a line of flags.
if grep -q "^flags" /proc/cpuinfo && ! grep -qw sse4_2 /proc/cpuinfo; then
  echo "fnd: this processor lacks SSE4.2, which fnd needs." >&2
  echo "fnd: in a virtual machine, set the CPU type to host or x86-64-v2." >&2
  exit 1
fi

# Docker mounts the container's cgroups read-only, and fnd creates one below them for each instance.
# This takes CAP_SYS_ADMIN. Without it fnd polls memory use instead, as `fnd doctor` reports.
while read -r _ dir type options _; do
  case $type:$options in
  cgroup2:ro,* | cgroup:ro,*memory* | cgroup:ro,*pids* | cgroup:ro,*cpu | cgroup:ro,*cpu,*)
    mount -o remount,bind,rw "$dir" 2>/dev/null
    ;;
  esac
done </proc/mounts

exec /usr/local/bin/fnd "$@"
