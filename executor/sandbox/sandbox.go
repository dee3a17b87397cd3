//go:build linux && (amd64 || arm64)

package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/errdefs"
)

// Sandbox starts instances with the strongest isolation available. It is safe for
// concurrent use.
type Sandbox struct {
	cfg         Config
	log         zerolog.Logger
	id          string // hash of the data directory
	runDir      string
	inputRoot   string   // see input.go
	lock        *os.File // holds the lock on runDir
	mode        mode
	tree        cgroupTree
	layout      rootLayout
	filter      []unix.SockFilter
	null        *os.File
	launch      *launcher
	nsThread    *nsThread // template mode only
	jailPool    *jailPool
	slots       *slots
	description Description
	// lowersSessions is false if the tree has its own CPU weight, which overrides autogroups.
	lowersSessions bool
	// networkProblem is why the mode has no network namespaces.
	networkProblem string
	total          total
	scratch        atomic.Int64 // bytes of all scratch disks

	mu        sync.Mutex
	processes map[*Process]struct{}
	closed    bool
	closing   chan struct{} // closed by Close
	// running tracks starts, and processes until their cleanup is done. Close waits for
	// it.
	running sync.WaitGroup
}

// New cleans up after any previous daemon with the same data directory and detects the
// available isolation. It tries each mode on a real child process, because containers,
// security modules and sysctls can disable mechanisms on any kernel version. If the
// machine is short of memory, processes or descriptors, New fails instead of settling for a
// weaker mode.
//
// New sets the process's umask to 022, because instances run as other users and must be
// able to read their code. Private files must be created with a private mode. It also makes the
// process non-dumpable.
func New(cfg Config) (*Sandbox, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := checkKernel(); err != nil {
		return nil, err
	}
	unix.Umask(0o022)
	return newWith(cfg, modesFor(os.Geteuid()))
}

// newWith is New with the modes to try.
func newWith(cfg Config, modes []mode) (*Sandbox, error) {
	// The daemon's memory holds keys and secrets. Keep it out of core files, and away from
	// other processes of the same user.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return nil, os.NewSyscallError("prctl", err)
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(filepath.Clean(cfg.DataDir)))
	s := &Sandbox{
		cfg: cfg, log: cfg.Logger.With().Str("component", "sandbox").Logger(),
		id: fmt.Sprintf("%016x", h.Sum64()), filter: filterProgram(),
		slots: newSlots(cfg), processes: map[*Process]struct{}{}, closing: make(chan struct{}),
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, err
	}
	if err := s.cleanLeftovers(); err != nil {
		return nil, err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	s.null = null
	shim, err := shimELF()
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	noCgroups := s.detect(func() (err error) {
		s.tree, err = openCgroups("covey-" + s.id)
		return err
	})
	if isShortage(noCgroups) {
		return nil, errors.Join(fmt.Errorf("create cgroups: %w", noCgroups), s.Close())
	} else if noCgroups != nil {
		problem, remedy := errdefs.Explain(noCgroups, privilegeRemedy())
		s.warn("limits on memory, /tmp and $HOME are enforced by polling, not by the kernel: %s", problem)
		s.description.Remedy = remedy
	}
	s.lowersSessions = !cfg.NormalPriority && !s.tree.lowerPriority()
	if err := s.chooseMode(modes, shim); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if !s.LimitsMemory() || !inMemory(s.runDir) {
		s.running.Go(s.pollMemory)
	}
	return s, nil
}

// chooseMode sets up the first mode that the machine supports.
func (s *Sandbox) chooseMode(modes []mode, shim []byte) error {
	warnings := len(s.description.Warnings)
	var failed []error
	for _, m := range modes {
		if s.cfg.HostNetwork {
			m.hostNetwork = true
			s.networkProblem = "a debugger must reach them"
		}
		try := func() error {
			err := s.tryMode(m, shim)
			if err != nil {
				s.dropMode()
				s.description.Warnings = s.description.Warnings[:warnings]
			}
			return err
		}
		err := s.detect(try)
		if err != nil && !isShortage(err) && m.ownNetwork() {
			m.hostNetwork = true
			s.networkProblem = err.Error()
			err = s.detect(try)
		}
		if err == nil {
			s.describe(failed)
			return nil
		}
		if err = fmt.Errorf("%s: %w", m.name, err); isShortage(err) {
			return err
		}
		s.networkProblem = ""
		failed = append(failed, err)
	}
	return errors.Join(ErrUnsupported, errors.Join(failed...))
}

// detectAttempts is how often a mechanism must fail before it counts as unavailable.
const detectAttempts = 5

// detect tries a mechanism until it works or the kernel refuses it. Any other error may
// pass, and must not weaken the node until its next start.
func (s *Sandbox) detect(try func() error) error {
	for attempt := 1; ; attempt++ {
		err := try()
		if err == nil || attempt == detectAttempts || isAny(err, unix.EPERM, unix.EACCES, unix.EROFS, unix.ENOSYS) {
			return err
		}
		s.log.Debug().Err(err).Msg("sandbox detection failed; trying again")
		<-time.After(5 * time.Millisecond << attempt)
	}
}

// isShortage reports whether the machine ran out of a resource, which says nothing about
// the mechanisms that it has. ENOSPC is left out, because it also means that a sysctl forbids namespaces.
func isShortage(err error) bool {
	return isAny(err, unix.ENOMEM, unix.ENOBUFS, unix.EAGAIN, unix.EMFILE, unix.ENFILE, os.ErrDeadlineExceeded)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// tryMode sets up mode m and tests it with a child that exits immediately.
func (s *Sandbox) tryMode(m mode, shim []byte) error {
	s.mode = m
	if err := s.makeRunDir(shim); err != nil {
		return err
	}
	// If the daemon is killed during the probe, what it leaves must not fail the next one's.
	if err := s.saveLeftovers(); err != nil {
		return err
	}
	s.dropSecrets()
	if err := s.makeInputRoot(); err != nil {
		return err
	}
	s.layout = hostLayout(s.runDir, s.cfg)
	if m.ownNetwork() {
		if err := s.layout.override(s.runDir, s.cfg.Overrides); err != nil {
			return err
		}
	}
	if sys := filepath.Join(s.runDir, sysDir); m.namespaces {
		if err := s.tree.copySys(sys); err != nil {
			return err
		}
		s.layout.overrides = append(s.layout.overrides, [2]string{sys, "/sys"})
		s.layout.cpuset = s.tree.cpuset
	}
	scratch := filepath.Join(s.runDir, rootDir)
	launch, err := startLauncher(func() error {
		if m.template {
			return enterTemplate(&s.layout, scratch, shim)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.launch = launch
	if m.template {
		if s.nsThread, err = startNSThread(); err != nil {
			return err
		}
	}
	// With a user namespace, clone creates the network namespace too.
	if err := s.startJailPool(m.ownNetwork() && !m.userns); err != nil {
		return err
	}
	p, err := s.start(&Spec{Instance: "probe"}, true)
	if err != nil {
		return err
	}
	<-p.gone
	if st := p.State(); st.Code != 0 {
		return fmt.Errorf("probe exited with code %d, signal %v", st.Code, st.Signal)
	}
	return nil
}

// dropMode undoes tryMode.
func (s *Sandbox) dropMode() {
	if s.jailPool != nil {
		s.jailPool.close()
		s.jailPool = nil
	}
	if s.nsThread != nil {
		s.nsThread.close()
		s.nsThread = nil
	}
	if s.launch != nil {
		s.launch.close()
		s.launch = nil
	}
	if s.inputRoot != "" {
		s.dropInputs()
	}
	s.removeRunDir()
}

// Close kills all instances, waits for them and releases the sandbox's resources. Start
// returns ErrClosed afterwards.
func (s *Sandbox) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	close(s.closing)
	for p := range s.processes {
		p.kill()
	}
	s.mu.Unlock()
	s.running.Wait()
	s.dropMode()
	s.tree.remove()
	s.dropLeftovers()
	return s.null.Close()
}

// Start starts an instance and returns once the exec has succeeded. A failed setup step
// yields a *SetupError. ctx applies only to starting; the instance runs until it exits
// or is killed.
func (s *Sandbox) Start(ctx context.Context, spec Spec) (*Process, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := s.check(&spec); err != nil {
		return nil, err
	}
	if s.description.Level < spec.MinLevel {
		return nil, fmt.Errorf("%w: %v is required, this node has %v", ErrLevel, spec.MinLevel, s.description.Level)
	}
	p, err := s.start(&spec, false)
	if err != nil {
		return nil, fmt.Errorf("start instance %s: %w", spec.Instance, err)
	}
	return p, nil
}

// start starts an instance in a pooled jail, using its parked shim if possible.
func (s *Sandbox) start(spec *Spec, probe bool) (*Process, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.running.Done()
	setDefaults(spec)
	if spec.Base != "" {
		spec.Mounts = append(slices.Clip(spec.Mounts), Mount{Source: spec.Base, Target: BaseDir})
	}
	if s.mode.uids {
		shareOutput(spec)
	}
	for {
		b, err := s.jailPool.take()
		switch {
		case err != nil:
			return nil, err
		case b.parked == nil:
			return s.startIn(b, spec, probe)
		case !parkable(spec):
			// Killing the shim destroys its jail, so create a new one.
			b.parked.Kill()
			if b, err = s.jailPool.newJail(); err != nil {
				return nil, err
			}
			return s.startIn(b, spec, probe)
		}
		err = s.execParked(b.parked, spec, probe)
		if !errors.Is(err, errParkedGone) {
			return b.parked, err
		}
	}
}

func (s *Sandbox) newProcess(b *jail) *Process {
	return &Process{sandbox: s, jail: b, done: make(chan struct{}), gone: make(chan struct{}), exit: -1, report: -1, tmpSize: defaultTmp}
}

// startIn starts an instance with a new shim. On success the Process owns the jail; on
// failure the jail is discarded.
func (s *Sandbox) startIn(b *jail, spec *Spec, probe bool) (_ *Process, err error) {
	p := s.newProcess(b)
	defer func() {
		if err != nil {
			p.release()
		}
	}()
	p.limit.Store(spec.Memory)
	if err := b.cgroup.limit(spec.Memory, spec.Pids); err != nil {
		return nil, err
	}
	for _, path := range spec.WritePaths {
		if err := s.chownAll(path, b); err != nil {
			return nil, err
		}
	}
	if err := p.ownSecrets(spec.Mounts); err != nil {
		return nil, err
	}
	pl := s.planFor(b, spec)
	defer pl.close()
	p.tmpSize = spec.TmpSize
	if spec.Scratch == 0 {
		p.layer = spec.layered()
	} else if pl.disk, err = p.openScratch(spec.Scratch); err != nil {
		return nil, err
	}
	defer pl.disk.Close() // it may be nil
	pl.probe = probe
	if err := s.run(p, pl); err != nil {
		return nil, err
	}
	return p, nil
}

// planFor returns a plan, with no steps yet, for running spec in a jail.
func (s *Sandbox) planFor(b *jail, spec *Spec) *plan {
	pl := &plan{
		mode: s.mode, spec: spec, dir: b.dir, inputs: b.inputs, uid: s.slots.uid(b.slot), layout: &s.layout,
		filter: s.filter, cgroup: b.cgroup, network: b.net, slot: b.slot, slotOffset: s.slots.offset,
		normalPriority: s.cfg.NormalPriority, openMount: func(m Mount) (*os.File, error) { return s.openMount(b, m) },
	}
	if spec.container() && !s.mode.uids {
		pl.filter = filterProgram(pretendedCalls...)
	}
	if !s.mode.template {
		pl.root = filepath.Join(s.runDir, rootDir)
	}
	if s.mode.ownNetwork() && s.cfg.Gateway != nil {
		pl.sockets = s.cfg.Gateway.Sockets()
	}
	return pl
}

// enter registers a start, unless the sandbox is closed.
func (s *Sandbox) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	s.running.Add(1)
	return nil
}

// check returns all errors in spec, joined.
func (s *Sandbox) check(spec *Spec) error {
	errs := []error{s.checkImage(spec)}
	if spec.Base != "" && (!s.CanUseBase() || spec.container()) {
		errs = append(errs, errors.New("a base needs a mount namespace, and excludes an image"))
	}
	if spec.Instance == "" || strings.Trim(spec.Instance, instanceLetters) != "" {
		errs = append(errs, fmt.Errorf("instance name %q must be letters, digits, '-' and '_'", spec.Instance))
	}
	if (spec.Code == nil) == (spec.Path == "") {
		errs = append(errs, errors.New("exactly one of Code and Path must be set"))
	}
	if spec.Path != "" && !filepath.IsAbs(spec.Path) {
		errs = append(errs, fmt.Errorf("path %q is not absolute", spec.Path))
	}
	for _, path := range append(slices.Clone(spec.ReadPaths), spec.WritePaths...) {
		if path != filepath.Clean(path) || !filepath.IsAbs(path) {
			errs = append(errs, fmt.Errorf("path %q is not a clean absolute path", path))
		}
		// The caller may expose a path inside the data directory, but never the whole
		// directory.
		if rel, err := filepath.Rel(path, s.cfg.DataDir); err == nil && rel != ".." && !strings.HasPrefix(rel, "../") {
			errs = append(errs, fmt.Errorf("path %q contains the data directory", path))
		}
	}
	for _, text := range append(append([]string{spec.Path}, spec.Args...), spec.Env...) {
		if strings.IndexByte(text, 0) >= 0 {
			errs = append(errs, errors.New("zero byte in the path, the arguments or the environment"))
			break
		}
	}
	if min(spec.Memory, spec.TmpSize, spec.Scratch) < 0 || min(spec.Pids, spec.NoFile) < 0 {
		errs = append(errs, errors.New("negative limit"))
	}
	return errors.Join(errs...)
}

const instanceLetters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

// Defaults for Spec.
const (
	defaultPids = 1024 // as on AWS Lambda
	defaultTmp  = 512 << 20
)

func setDefaults(spec *Spec) {
	spec.Pids = cmp.Or(spec.Pids, defaultPids)
	spec.NoFile = cmp.Or(spec.NoFile, DefaultNoFile)
	spec.TmpSize = cmp.Or(spec.TmpSize, max(defaultTmp, spec.Memory))
}
