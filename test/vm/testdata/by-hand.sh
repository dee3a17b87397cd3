# Ways to start a node without the packaged unit. Each prints the node's status, and stops it.
umask 077
data=/var/tmp/by-hand
node="covey start --init --runtimes go --data-dir $data"

status() {
	for _ in $(seq 300); do
		if grep -q 'is ready' node.log; then break; fi
		sleep 1
	done
	cat node.log
	sudo covey node list --data-dir $data -o json
}

# in_unit COMMAND... runs a command as the service by-hand.
in_unit() {
	sudo systemd-run --quiet --collect --unit by-hand -p Delegate=yes -p MemoryMax=700M -p StandardOutput="file:$PWD/node.log" "$@"
	status
}

from_login() {
	sudo $node >node.log 2>&1 &
	status
	login=/sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)
	echo "login: $(cat $login/cgroup.type) [$(cat $login/cgroup.subtree_control && find $login -mindepth 1 -type d)]"
	sudo kill $(pgrep -P $!)
	wait
}

# The shell stays in the unit's cgroup, beside the node.
from_wrapper() {
	in_unit sh -c "$node; exit"
	echo "outside the unit: [$(sudo find /sys/fs/cgroup -name 'covey*' ! -path '*/by-hand.service/*')]"
	sudo systemctl stop by-hand
}

# As under docker run --privileged, the node sees no systemd, and shares the root of a cgroup
# namespace with the container's first process.
from_container() {
	in_unit -p DelegateSubgroup=engine unshare --pid --fork --mount-proc sh -ec "
		cd /sys/fs/cgroup/system.slice/by-hand.service
		echo +memory +pids +cpu >cgroup.subtree_control; mkdir container; echo 0 >container/cgroup.procs; cd /
		exec unshare --cgroup sh -ec 'mount -t tmpfs none /run; umount /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; $node; exit'"
	sudo systemctl stop by-hand
}

sudo rm -rf $data
: >node.log
