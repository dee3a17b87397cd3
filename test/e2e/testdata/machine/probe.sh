#!/bin/sh
# Reports what a web image's program finds, and then serves until it is stopped.
say() { echo "probe $1=$(shift; echo $*);"; }
can() { if ("$@") >/dev/null 2>&1; then echo yes; else echo no; fi; }
field() { grep "^$1:" /proc/$$/status | cut -f2-; }
mounted() { awk -v path="$1" '$5 == path { split($6, flags, ","); for (i = 7; $i != "-"; i++); found = $(i + 1) " " flags[1] } END { print found }' /proc/self/mountinfo; }

say pid $$ $PPID "$(cat /proc/1/comm)"
say session "$(cut -d' ' -f5,6 /proc/1/stat)"
say arguments "$@"
say directory "$(pwd)" "$HOME" "$GREETING" "$(umask)"
say ids "$(id -u)" "$(id -g)" "$(field Groups)"
say descriptors "$(sh -c 'ls /proc/self/fd')"
say capabilities "$(field CapEff)"
say bounding-set "$(field CapBnd)"
say no-new-privileges "$(field NoNewPrivs)"
say ignored-signals "$(field SigIgn)"
kill -TERM 1
say survives-unhandled-signal yes
(sleep 1000 & echo $! >/tmp/orphan)
say adopts-orphans "$(grep PPid "/proc/$(cat /tmp/orphan)/status")"

for path in / /etc /run /tmp /srv /srv/file; do say "owner $path" "$(stat -c '%u %g %a' $path)" "$(can touch $path)"; done
say volume "$(can test -d /data/db)"
for path in /proc /proc/sys /sys /dev /dev/pts /dev/shm; do say "mount $path" "$(mounted $path)"; done
say devices "$(for name in null zero full random urandom stdin stdout stderr; do can test -e /dev/$name; done)"
say masked "$(cat /proc/kcore /proc/keys /proc/timer_list 2>/dev/null | wc -c)"

say cpus "$(cd /sys/devices/system/cpu && cat online possible present cpu0/topology/core_id)" "$(nproc)"
cgroup=/sys/fs/cgroup limit=memory.max line=^0::
[ -e $cgroup/$limit ] || cgroup=$cgroup/memory limit=memory.limit_in_bytes line=:memory:
say memory "$(cat $cgroup/$limit)" "$(mounted $cgroup)" "$(grep -cx 1 $cgroup/cgroup.procs)"
say cgroup "$(grep $line /proc/self/cgroup)" "$(awk -v path=$cgroup '$5 == path { print $4 }' /proc/self/mountinfo)"
say open-files "$(can test "$(ulimit -n)" -gt 8192)"
say core-size "$(ulimit -Hc)"

# The child would report a signal to the whole process group.
sh -c 'trap "echo probe child-signal=yes\;" USR1; while :; do sleep 1000 & wait; done' &
trap 'sleep 2; say stop USR1; exit' USR1
trap 'say stop TERM; exit' TERM
httpd -p 8080 -h /srv
say serving yes
while :; do sleep 1000 & wait $!; done
