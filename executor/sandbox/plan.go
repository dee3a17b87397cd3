//go:build linux && (amd64 || arm64)

package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/executor/network"
)

// plan holds the script and descriptors for one start. Security depends on the order of
// the steps: privileged steps come first, and dropping privileges comes last.
type plan struct {
	mode    mode
	spec    *Spec
	dir     string // the private directory, the same path inside and outside
	inputs  string // the jail's directory for payloads, or ""
	uid     uint32
	root    string // where to build the root; "" in template mode
	layout  *rootLayout
	filter  []unix.SockFilter
	env     []string
	probe   bool // exit with 0 instead of executing the code
	park    bool // wait for an exec request instead; see park.go
	cgroup  *cgroup
	network *os.File         // namespace to join
	sockets []network.Socket // to open there for the gateway
	disk    *os.File         // see Spec.Scratch

	openMount func(Mount) (*os.File, error)

	slot, slotOffset uint32 // select the ids of an image's users
	normalPriority   bool   // see Config.NormalPriority

	// mountPoints lists the paths to create in the template before the fork. The value
	// is true for a directory.
	mountPoints map[string]bool

	script *script
	files  []*os.File // descriptors 0, 1, … of the shim
	owned  []*os.File // closed by close
	code   int        // descriptor of the code, or 0
	first  int        // first descriptor that the code must not inherit
	null   int
	report int
	exit   int // -1 without a pid namespace
}

// add passes f to the shim and returns its descriptor number there.
func (p *plan) add(f *os.File) int {
	p.files = append(p.files, f)
	return len(p.files) - 1
}

// own is like add, but the plan also closes f.
func (p *plan) own(f *os.File) int {
	p.owned = append(p.owned, f)
	return p.add(f)
}

func (p *plan) close() {
	for _, f := range p.owned {
		_ = f.Close()
	}
	p.owned = nil
}

// descriptors lays out the shim's descriptors: the script, stdout, stderr, the
// instance's files, the code, and then those used only for setup.
func (p *plan) descriptors(null, report, exit *os.File) error {
	p.files = make([]*os.File, 3, 16+len(p.spec.Files)) // Sandbox.fork fills in 0
	p.files[1] = cmp.Or(p.spec.Stdout, null)
	p.files[2] = cmp.Or(p.spec.Stderr, null)
	p.files = append(p.files, p.spec.Files...)
	p.first = len(p.files)
	if p.spec.Code != nil {
		p.code = p.add(p.spec.Code)
		keep, err := isScript(p.spec.Code)
		if err != nil {
			return err
		}
		if keep {
			p.first++
		}
	}
	p.null = p.add(null)
	p.report = p.add(report)
	p.exit = -1
	if exit != nil {
		p.exit = p.add(exit)
	}
	return nil
}

// write builds the script.
func (p *plan) write() error {
	s := newScript()
	p.script = s
	// The daemon may have inherited descriptors, and nextDescriptor must be free.
	s.sys("close inherited descriptors", unix.SYS_CLOSE_RANGE, nextDescriptor, 1<<32-1, 0)
	if p.mode.namespaces {
		p.guard()
	}
	if p.mode.userns {
		p.mapSelf()
	}
	if p.cgroup != nil && p.cgroup.version == 1 {
		for _, f := range p.cgroup.join {
			s.sys("join cgroup", unix.SYS_WRITE, uintptr(p.add(f)), s.str("0"), 1)
		}
	}
	if p.mode.namespaces {
		if err := p.namespaces(); err != nil {
			return err
		}
	}
	p.tune("/proc/self/oom_score_adj", "1000") // the OOM killer must prefer instances over the daemon
	s.limits(p.spec.NoFile, p.spec.Pids, p.mode.limitsProcesses())
	if !p.normalPriority {
		s.lowerPriority()
	}
	if p.mode.namespaces {
		if err := p.fork(); err != nil {
			return err
		}
	}
	return p.confineAndExec()
}

// guard makes the shim die with the daemon. If the daemon is already dead, the write to
// the pipe fails and the shim exits.
func (p *plan) guard() {
	s := p.script
	s.sys("set death signal", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
	s.sys("check that the daemon is alive", unix.SYS_WRITE, uintptr(p.exit), s.str("S"), 1)
}

// mapSelf gives the shim's user namespace the daemon's ids. The daemon cannot write them between
// fork and exec, because the child is not dumpable either until then, so root owns its /proc files.
func (p *plan) mapSelf() {
	p.script.writeFile("/proc/self/setgroups", 0, "deny")
	for file, outside := range map[string]int{"uid_map": os.Geteuid(), "gid_map": os.Getegid()} {
		inside := outside
		if p.spec.container() {
			inside = 0
		}
		p.script.writeFile("/proc/self/"+file, 0, fmt.Sprintf("%d %d 1\n", inside, outside))
	}
}

// namespaces sets up the instance's network, /proc, /tmp and private directory.
func (p *plan) namespaces() error {
	s := p.script
	switch {
	case p.network != nil:
		s.sys("join network namespace", unix.SYS_SETNS, uintptr(p.add(p.network)), unix.CLONE_NEWNET)
	case p.mode.userns && p.mode.ownNetwork():
		p.loopback()
		p.tune(lowestPortFile, lowestPort)
	}
	if p.sockets != nil {
		p.sendSockets()
	}
	mount := p.buildRoot
	if p.mode.template {
		mount = p.attach
	}
	if err := mount(); err != nil {
		return err
	}
	p.writeIdentity()
	if p.spec.Image == nil {
		p.addLayer()
	} else if !p.mode.uids { // otherwise see mapUsers
		p.enterImage()
	}
	s.sys("set host name", unix.SYS_SETHOSTNAME, s.str(Hostname), uintptr(len(Hostname)))
	if p.spec.Base != "" {
		return p.enterBase()
	}
	return nil
}

// loopback brings up lo in the network namespace created with the user namespace. The
// socket's number is predictable because no other descriptor is opened here.
func (p *plan) loopback() {
	s := p.script
	const socket = nextDescriptor
	request := make([]byte, 40) // struct ifreq
	copy(request, "lo")
	request[16] = unix.IFF_UP | unix.IFF_RUNNING
	s.sys("open socket", unix.SYS_SOCKET, unix.AF_INET, unix.SOCK_DGRAM, 0)
	s.sys("set loopback up", unix.SYS_IOCTL, socket, unix.SIOCSIFFLAGS, s.put(request))
	s.sys("close socket", unix.SYS_CLOSE, socket)
}

// nextDescriptor is a placeholder for the shim's first free descriptor. The real number is known only after the last add.
const nextDescriptor = 1<<31 - 1

// seal replaces nextDescriptor with the real number.
func (p *plan) seal() {
	for i := range p.script.steps {
		for k, arg := range p.script.steps[i].args {
			if arg == nextDescriptor {
				p.script.steps[i].args[k] = uintptr(len(p.files))
			}
		}
	}
}

// tune writes a kernel setting, if the machine allows it.
func (p *plan) tune(file, value string) {
	s := p.script
	s.sys("open "+file, unix.SYS_OPENAT, atCWD, s.str(file), unix.O_WRONLY, 0).optional = true
	s.sys("set "+file, unix.SYS_WRITE, nextDescriptor, s.str(value), uintptr(len(value))).optional = true
	s.sys("close "+file, unix.SYS_CLOSE, nextDescriptor).optional = true
}

// fork splits the shim into pid 1 and pid 2, which executes the code. Pid 1 keeps a
// single descriptor, on which it reports pid 2's exit status. It then exits, and the
// kernel kills the rest of the namespace.
func (p *plan) fork() error {
	s := p.script
	// Prevent the instance from tracing or reading pid 1, even if they share a uid.
	s.sys("hide process 1", unix.SYS_PRCTL, unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	fork := s.sys("fork", unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0)
	at := len(s.steps) - 1
	fork.want = 0

	if p.spec.container() && p.mode.uids {
		if err := p.mapUsers(); err != nil {
			return err
		}
	}
	s.sys("keep exit pipe", unix.SYS_DUP3, uintptr(p.exit), 0, 0)
	s.sys("close the rest", unix.SYS_CLOSE_RANGE, 1, 1<<32-1, 0)
	status := s.words(0)
	wait := s.next()
	reap := s.sys("reap", unix.SYS_WAIT4, ^uintptr(0), status, unix.WALL, 0)
	reap.want = 2 // the first child is always pid 2
	reaped := len(s.steps) - 1
	again := s.sys("continue reaping", unix.SYS_GETPID)
	again.want = 1 // always true: an unconditional jump
	again.target = wait
	s.steps[reaped].target = s.next()
	s.sys("report exit status", unix.SYS_WRITE, 0, status, 4).optional = true
	s.sys("exit", unix.SYS_EXIT_GROUP, 0)

	s.steps[at].target = s.next()
	return nil
}

// confineAndExec adds the steps that drop privileges and then execute the code or park.
func (p *plan) confineAndExec() error {
	s := p.script
	s.sys("start session", unix.SYS_SETSID)
	s.sys("set stdin", unix.SYS_DUP3, uintptr(p.null), 0, 0)
	s.sys("set umask", unix.SYS_UMASK, 0o022)
	s.defaultSignals()
	if p.spec.Init != nil {
		defer p.forkInit()() // the children's steps come after the exec
	}
	switch {
	case p.spec.container():
		if p.mode.uids {
			p.unshareUsers()
		}
		s.dropCapabilities(imageCapabilities)
	case p.mode.uids:
		s.identity(p.uid)
	case p.mode.userns:
		s.dropCapabilities(0)
	}
	s.sys("enter private directory", unix.SYS_CHDIR, s.str(p.dir))
	if !p.mode.namespaces {
		// Changing uid clears the death signal, so set it afterwards. If the daemon is
		// already dead, the greeting below fails.
		s.sys("set death signal", unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
	}
	s.noNewPrivs()
	if p.mode.landlock {
		rules, err := p.landlockRules().ruleset()
		if err != nil {
			return err
		}
		s.landlock(p.own(rules), p.null)
	}
	inherited := p.first
	if p.park {
		inherited = 3 // the exec request supplies the rest
	}
	s.sys("mark descriptors", unix.SYS_CLOSE_RANGE, uintptr(inherited), 1<<32-1, unix.CLOSE_RANGE_CLOEXEC)
	if p.mode.seccomp {
		s.filter(p.filter)
	}
	if p.sockets != nil {
		s.sys("wait for the network", unix.SYS_READ, uintptr(p.report), s.words(0), 1)
	}
	// The greeting carries the sender's process id, as the daemon sees it.
	s.sys("greet the daemon", unix.SYS_WRITE, uintptr(p.report), s.str("H"), 1)
	if p.park {
		p.awaitExec()
	} else {
		p.exec()
	}
	return nil
}

// exec adds the final step, which executes the instance's code.
func (p *plan) exec() {
	s := p.script
	if p.probe {
		s.sys("exit", unix.SYS_EXIT_GROUP, 0)
		return
	}
	args := p.spec.Args
	if len(args) == 0 {
		args = []string{p.spec.Instance}
	}
	if p.spec.Code != nil {
		s.sys("exec", unix.SYS_EXECVEAT, uintptr(p.code), s.str(""), s.strs(args), s.strs(p.env), unix.AT_EMPTY_PATH)
	} else {
		s.sys("exec", unix.SYS_EXECVE, s.str(p.spec.Path), s.strs(args), s.strs(p.env))
	}
}

// isScript reports whether code starts with "#!". A script's descriptor must survive
// the exec, because the interpreter opens it through /dev/fd. Binaries do not inherit
// it.
func isScript(code *os.File) (bool, error) {
	var magic [2]byte
	if _, err := code.ReadAt(magic[:], 0); err != nil {
		return false, fmt.Errorf("read code: %w", err)
	}
	return magic == [2]byte{'#', '!'}, nil
}

// landlockRules lists the paths that an instance may access without a mount namespace.
func (p *plan) landlockRules() landlockRules {
	r := landlockRules{abi: landlockABI(), write: []string{p.dir}}
	r.read = append(r.read, visibleDirs()...)
	r.read = append(r.read, visibleFiles...)
	r.read = append(r.read, p.layout.binds...)
	for _, name := range identityFiles {
		r.read = append(r.read, "/etc/"+name)
	}
	r.read = append(r.read, "/proc/cpuinfo", "/proc/meminfo", "/proc/stat", "/proc/loadavg", "/proc/uptime", "/proc/sys",
		"/sys/kernel/mm/transparent_hugepage", "/sys/devices/system/cpu/online", "/sys/devices/system/cpu/possible", "/sys/devices/system/cpu/present")
	if p.spec.ReadProc {
		r.read = append(r.read, "/proc")
	}
	r.read = append(r.read, p.spec.ReadPaths...)
	if p.inputs != "" {
		r.read = append(r.read, p.inputs)
	}
	r.write = append(r.write, visibleNodes...)
	r.write = append(r.write, p.spec.WritePaths...)
	if p.spec.Path != "" {
		r.read = append(r.read, p.spec.Path)
	}
	if p.spec.Code != nil {
		// execveat reopens the file, which is subject to the rules.
		r.read = append(r.read, fmt.Sprintf("/proc/self/fd/%d", p.spec.Code.Fd()))
	}
	return r
}

// environment completes the instance's environment.
func (p *plan) environment(marker string) {
	has := func(name string) bool {
		return slices.ContainsFunc(p.spec.Env, func(pair string) bool { return strings.HasPrefix(pair, name+"=") })
	}
	p.env = append(p.env, p.spec.Env...)
	if p.spec.DirEnv != "" {
		p.env = append(p.env, p.spec.DirEnv+"="+p.dir)
	}
	if !has("HOME") {
		p.env = append(p.env, "HOME="+p.dir)
	}
	if !has("TMPDIR") {
		tmp := "/tmp"
		if !p.mode.namespaces {
			tmp = filepath.Join(p.dir, "tmp")
		}
		p.env = append(p.env, "TMPDIR="+tmp)
	}
	if !p.mode.ownNetwork() {
		p.env = append(p.env, marker)
	}
}
