# What a reader does between the code blocks of a page. $SCRATCH is an empty directory.
set -euo pipefail
ip link set lo up
exec 9>&1
trap 'tail -n 10 "$SCRATCH"/*.log | cut -c -300 >&9; stop' EXIT

package_sdks=$PWD/../../scripts/package-sdks
unit=$PWD/../../scripts/packaging/covey.service

# The test is already root. Each machine has its own /etc/covey.
sudo() { "${@/#\/etc\/covey\//$SCRATCH/etc-${COVEY_NAME:-}-}"; }

# systemctl enable --now covey runs the unit's command, and waits until the node serves.
systemctl() {
	[ "$*" = 'enable --now covey' ]
	sudo background $(sed -n 's/^ExecStart=//p' "$unit")
	printed 'is ready'
}

# cloud_init FILE carries out the write_files and runcmd of a cloud-config.
cloud_init() {
	sed -n "s/JOIN_TOKEN/$JOIN_TOKEN/; s/^      //p" "$1" | sudo tee "$(sed -n 's/^  - path: //p' "$1")"
	eval "$(sed -n '/^runcmd:/,$s/^  - //p' "$1")"
}

# background COMMAND... starts a command that keeps running.
background() {
	if [ "$1" = sudo ]; then shift; fi
	log=$(mktemp "$SCRATCH/XXXX.log")
	"$@" >"$log" 2>&1 &
}

# stop presses Ctrl-C in every other terminal.
stop() {
	kill $(jobs -p) 2>/dev/null || true
	wait
}

# retry COMMAND... repeats a command until it succeeds, for up to a minute.
retry() {
	local deadline=$((SECONDS + 60))
	until "$@"; do
		[ $SECONDS -lt $deadline ] || return 1
		sleep 0.2
	done
}

# printed PATTERN waits until the latest background command prints a match, and repeats it.
printed() { retry grep -oP "$1" "$log"; }

# use_dev pastes the export lines of covey dev.
use_dev() { eval "$(printed '^export COVEY_TOKEN.*' >/dev/null && printed '^export COVEY_(DEV|ADDR|TOKEN)=.*')"; }

# wheels NAME takes the place of PyPI, with a directory from scripts/install-test-deps.
wheels() { export PIP_NO_INDEX=1 UV_OFFLINE=1 {PIP,UV}_FIND_LINKS=/usr/local/share/covey-test/$1; }

# own_project moves the app shop to a folder outside the checkout, where the reader's program is.
own_project() {
	mkdir "$SCRATCH/home"
	mv shop "$SCRATCH/home"
	cd "$SCRATCH/home"
	export npm_config_offline=true npm_config_cache=$SCRATCH/npm
}

# release_sdks puts the wheel and the npm package of a release into the current directory.
release_sdks() {
	(wheels flit-wheels && SOURCE_DATE_EPOCH=1700000000 "$package_sdks" .)
	wheels client-wheels
}

# azure_packages takes the place of npm's registry, for Microsoft's libraries.
azure_packages() { export npm_config_offline=true npm_config_cache=/usr/local/share/covey-test/azure/npm-cache; }

# wrangler takes the place of npm's registry, for the projects below the current directory.
wrangler() {
	local tools=/usr/local/share/covey-test/wrangler
	ln -s $tools/node_modules node_modules
	ln -s $tools/workerd.tgz cloudflare-workerd-linux-64.tgz
	export PATH=$tools/bin:$PATH XDG_CONFIG_HOME=$SCRATCH
}

# docker_hub takes the place of Python's official image, with one from scripts/build-test-runtimes that
# has changed each time it is installed.
docker_hub() {
	hub=$SCRATCH/hub:python
	skopeo copy -q oci:/usr/local/share/covey-test/runtimes:python3.13 "oci:$hub"
	docker() { [ "$1" = save ] && skopeo copy -q "oci:$hub" "docker-archive:$4:$2"; }
	covey() {
		if [ "$*" = 'runtime install python3.13' ]; then
			umoci config --image "$hub" --config.label "built=$EPOCHREALTIME"
			set -- "$@" --from "$hub"
		fi
		command covey "$@"
	}
}

# offline_modules lets `go mod tidy` do without the modules that only the tests of dependencies need.
# The module cache has all others.
offline_modules() { go() { if [ "$*" = "mod tidy" ]; then command go mod tidy -e; else command go "$@"; fi; }; }

# postgres starts a database on the usual port, and sets DATABASE_URL.
postgres() {
	local bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1) as='setpriv --reuid 65534 --regid 65534 --clear-groups'
	background unshare -m sh -c "mount -t tmpfs tmpfs /mnt && cd /mnt && $as $bin/initdb -D data -U shop --no-sync --no-locale && exec $as $bin/postgres -D data -k /mnt"
	printed 'ready to accept'
	export DATABASE_URL=postgres://shop@127.0.0.1:5432/postgres PATH=$PATH:$bin
}

# machine N moves to another machine, with its own address and data directory.
machine() {
	unset COVEY_ADDR COVEY_TOKEN
	subnet=127.0.0
	local ip=$subnet.$1
	export COVEY_NAME=node-$1 COVEY_DATA_DIR=$SCRATCH/node-$1 COVEY_ADVERTISE=$ip \
		COVEY_API=$ip:7070 COVEY_PEER=$ip:7071 COVEY_GOSSIP=$ip:7072
}

# laptop moves to a computer that runs no node.
laptop() {
	machine 4
	unset COVEY_DATA_DIR
}

# covey login must not touch the real user's contexts. Go keeps its own settings.
mkdir "$SCRATCH/config"
ln -s "${XDG_CONFIG_HOME:-$HOME/.config}/go" "$SCRATCH/config/go"
export XDG_CONFIG_HOME=$SCRATCH/config

# run COMMANDS PATTERN... runs a code block and checks that its output matches each pattern.
run() {
	printf '$ %s' "$1"
	eval "$1" >"$SCRATCH/block.log" 2>&1
	local status=$? # under retry, set -e is off
	[ $status = 0 ] || return 1
	for pattern in "${@:2}"; do
		grep -qaP -- "$pattern" "$SCRATCH/block.log" || { echo "the output lacks $pattern" && return 1; }
	done
}
