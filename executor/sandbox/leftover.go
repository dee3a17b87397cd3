//go:build linux && (amd64 || arm64)

package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/integrity"
)

// Entries in the run directory. The dot distinguishes them from slot directories.
const (
	shimFile = ".shim" // the shim executable
	rootDir  = ".root" // an empty directory to build roots on
	tempDir  = ".tmp"  // see Sandbox.TempDir
	codeDir  = ".code" // see Sandbox.CodeDir
	sysDir   = ".sys"  // what instances see as /sys
	noteFile = ".note" // a copy of leftoverFile
	lockFile = ".lock" // holds the daemon's pid, and is locked while it runs
)

// leftoverFile, in the data directory, lists the resources to clean up after a crash.
const leftoverFile = "sandbox.state"

// markerName is an environment variable that identifies an instance's processes when
// there is no pid namespace. A hostile process can drop it, which is why such machines
// have a low level.
const markerName = "COVEY_SANDBOX"

// mark returns p's marker variable. The colon and slash terminators ensure that no
// marker is a prefix of another.
func (s *Sandbox) mark(p *Process) string {
	return markerName + "=" + s.id + ":" + filepath.Base(p.jail.dir) + "/"
}

// leftovers is the format of leftoverFile.
type leftovers struct {
	RunDir  string   `json:"run_dir"`
	Cgroups []string `json:"cgroups,omitempty"`
	// Loose is true if there was no pid namespace, so instances may have outlived the
	// daemon. OwnUIDs holds the uid base, count and offset for finding them.
	Loose   bool     `json:"loose,omitempty"`
	OwnUIDs []uint32 `json:"own_uids,omitempty"`
}

// sharedMemory is the standard tmpfs mount on Linux.
const sharedMemory = "/dev/shm"

// makeRunDir creates the parent of the private directories. With memory cgroups it uses
// tmpfs: writes then count against the function's limit, so it can exhaust neither the
// daemon's disk nor the node's memory.
func (s *Sandbox) makeRunDir(shim []byte) error {
	dir := filepath.Join(s.cfg.DataDir, "run")
	temp := ""
	// A Unix socket path is limited to 107 bytes, of which go-plugin's names and ours
	// take 30. Also, without a mount namespace, other users cannot traverse the data
	// directory.
	const socketRoom = 77
	reachable := len(dir) <= socketRoom && (s.mode.namespaces || !s.mode.uids)
	chargesFiles := s.mode.uids && s.LimitsMemory() && inMemory(sharedMemory)
	runsShim := func(dir string) bool { return s.mode.template || CheckExecutable(dir) == nil }
	switch {
	case s.cfg.RunDir != "":
		dir = filepath.Join(s.cfg.RunDir, "covey-"+s.id)
	case chargesFiles && runsShim(sharedMemory):
		temp = sharedMemory
	case !reachable || !runsShim(s.cfg.DataDir):
		temp = os.TempDir()
	}
	if temp != "" {
		// The parent is world-writable, so the name must be unpredictable.
		var err error
		if dir, err = os.MkdirTemp(temp, runPrefix); err != nil {
			return err
		}
	}
	s.runDir = dir
	if err := os.MkdirAll(filepath.Join(dir, rootDir), 0o711); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(dir, codeDir), 0o711); err != nil {
		return err
	}
	if err := os.MkdirAll(s.TempDir(), 0o700); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o711); err != nil {
		return err
	}
	if err := s.lockRunDir(); err != nil {
		return err
	}
	if s.mode.template {
		return nil // the template has its own shim
	}
	if err := CheckExecutable(dir); err != nil {
		return err
	}
	return writeProgram(filepath.Join(dir, shimFile), shim, 0o700)
}

// TempDir returns a scratch directory for the daemon, on the same mount as the private
// directories. Close removes it, or the next daemon does after a crash.
func (s *Sandbox) TempDir() string { return filepath.Join(s.runDir, tempDir) }

// CodeDir returns where to keep files for Spec.ReadPaths. That is dataDir, unless
// instances cannot enter it because they have their own users but no mount namespace.
func (s *Sandbox) CodeDir(dataDir string) string {
	if s.mode.uids && !s.mode.namespaces {
		return filepath.Join(s.runDir, codeDir)
	}
	return dataDir
}

// lockRunDir marks the run directory as in use. It waits, because another daemon
// scanning for orphans may briefly hold the lock.
func (s *Sandbox) lockRunDir() error {
	err := os.WriteFile(filepath.Join(s.runDir, lockFile), nil, 0o600)
	if err == nil {
		s.lock, err = waitLock(s.runDir)
	}
	if err == nil {
		_, err = s.lock.WriteString(strconv.Itoa(os.Getpid()))
	}
	return err
}

func inMemory(path string) bool {
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil && st.Type == unix.TMPFS_MAGIC
}

// CheckExecutable returns an error if dir's mount forbids running programs.
func CheckExecutable(dir string) error {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) == nil && st.Flags&unix.ST_NOEXEC != 0 {
		return fmt.Errorf("%s is mounted noexec; remount it with exec or choose another --data-dir", dir)
	}
	return nil
}

// writeProgram writes an executable while blocking forks. A child would briefly inherit
// the writable descriptor, causing ETXTBSY on exec.
func writeProgram(path string, text []byte, perm os.FileMode) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, text, perm)
}

func (s *Sandbox) removeRunDir() {
	if s.runDir == "" {
		return
	}
	if err := filetree.Remove(s.runDir); err != nil {
		s.log.Warn().Err(err).Msg("cannot remove run directory")
	}
	if s.lock != nil {
		_ = s.lock.Close()
		s.lock = nil
	}
}

// saveLeftovers records what the next daemon must clean up if this one crashes.
func (s *Sandbox) saveLeftovers() error {
	left := leftovers{RunDir: s.runDir, Loose: !s.mode.namespaces}
	for _, dir := range s.tree.dirs {
		left.Cgroups = append(left.Cgroups, dir)
	}
	if left.Loose && s.mode.uids {
		left.OwnUIDs = []uint32{s.slots.base, s.slots.count, s.slots.offset}
	}
	text, err := json.Marshal(left)
	if err != nil {
		return err
	}
	for _, path := range []string{filepath.Join(s.runDir, noteFile), filepath.Join(s.cfg.DataDir, leftoverFile)} {
		if err := os.WriteFile(path+".new", integrity.Seal(text), 0o600); err != nil {
			return err
		}
		if err := os.Rename(path+".new", path); err != nil {
			return err
		}
	}
	return nil
}

func (s *Sandbox) dropLeftovers() {
	_ = os.Remove(filepath.Join(s.cfg.DataDir, leftoverFile))
}

// cleanLeftovers kills the processes and removes the directories left by a crashed
// daemon with the same data directory. Processes in a pid namespace die with the
// daemon, so usually only directories remain. It fails if that daemon is still running.
func (s *Sandbox) cleanLeftovers() error {
	left, err := readLeftovers(filepath.Join(s.cfg.DataDir, leftoverFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		s.log.Warn().Err(err).Msg("cannot read the previous daemon's sandbox state")
	default:
		lock, err := waitLock(left.RunDir)
		if err != nil {
			return fmt.Errorf("data directory %s is in use: %w", s.cfg.DataDir, err)
		}
		s.cleanUp(left)
		_ = lock.Close()
	}
	s.cleanOrphanedRunDirs(sharedMemory)
	s.cleanOrphanedRunDirs(os.TempDir())
	return nil
}

// How long waitLock waits if the directory's daemon seems to be running, and if it is not.
const (
	lockWaitRunning = 2 * time.Second
	lockWaitDead    = 30 * time.Second
)

// waitLock locks a run directory. Two others may hold the lock for a while after its
// daemon died: a child that has not yet executed the shim, and another daemon that is
// cleaning up. If the directory is gone, it returns a nil file, which is safe to close.
func waitLock(runDir string) (*os.File, error) {
	for start := time.Now(); ; {
		lock, err := tryLock(runDir)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return lock, nil
		}
		waited := time.Since(start)
		timedOut := waited > lockWaitDead || waited > lockWaitRunning && daemonRuns(runDir)
		if !errors.Is(err, unix.EWOULDBLOCK) || timedOut {
			return nil, err
		}
		<-time.After(10 * time.Millisecond)
	}
}

// daemonRuns reports whether the pid of a run directory's daemon exists.
func daemonRuns(runDir string) bool {
	text, _ := os.ReadFile(filepath.Join(runDir, lockFile))
	pid, err := strconv.Atoi(string(text))
	return err == nil && pid > 0 && !errors.Is(unix.Kill(pid, 0), unix.ESRCH)
}

// tryLock locks a run directory without blocking.
func tryLock(runDir string) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(runDir, lockFile), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(os.NewSyscallError("flock", err), lock.Close())
	}
	return lock, nil
}

func readLeftovers(path string) (leftovers, error) {
	var left leftovers
	// A wrong path or uid would have the cleanup delete or kill something else.
	text, err := integrity.ReadFile(path)
	if err != nil {
		return left, err
	}
	if err := json.Unmarshal(text, &left); err != nil {
		return left, err
	}
	if !filepath.IsAbs(left.RunDir) {
		return left, fmt.Errorf("run directory %q is not absolute", left.RunDir)
	}
	return left, nil
}

// cleanUp does what the previous daemon's Close would have done.
func (s *Sandbox) cleanUp(left leftovers) {
	ended := false
	for _, dir := range left.Cgroups {
		ended = removeCgroups(dir) || ended
	}
	if left.Loose {
		ended = s.killStrays(left) || ended
	}
	if err := filetree.Remove(left.RunDir); err != nil {
		s.log.Warn().Err(err).Msg("cannot remove the previous daemon's run directory")
	}
	if ended {
		s.log.Warn().Msg("killed instances left by a previous daemon")
	}
}

// runPrefix is the name prefix of run directories outside the data directory.
const runPrefix = "covey-run-"

// cleanOrphanedRunDirs cleans up after other daemons that crashed and were never
// restarted. It touches only unlocked directories owned by this user. If instances may
// still be running, it leaves the directory to its own daemon, which knows their
// markers.
func (s *Sandbox) cleanOrphanedRunDirs(parent string) {
	dirs, _ := filepath.Glob(filepath.Join(parent, runPrefix+"*"))
	for _, dir := range dirs {
		var st unix.Stat_t
		if unix.Lstat(dir, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR || int(st.Uid) != os.Geteuid() {
			continue
		}
		lock, err := tryLock(dir)
		if err != nil {
			continue // in use or being created
		}
		left, err := readLeftovers(filepath.Join(dir, noteFile))
		if err == nil && !left.Loose && left.RunDir == dir {
			s.cleanUp(left)
		}
		_ = lock.Close()
	}
}

// killStrays kills a previous daemon's instances, finding them by marker and by uid.
func (s *Sandbox) killStrays(left leftovers) bool {
	ended := killProcesses(func(pid int) bool { return hasEnv(pid, markerName+"="+s.id+":") })
	if len(left.OwnUIDs) != 3 {
		return ended
	}
	then := slots{base: left.OwnUIDs[0], count: left.OwnUIDs[1], offset: left.OwnUIDs[2]}
	entries, _ := os.ReadDir(left.RunDir)
	for _, entry := range entries {
		if slot, err := strconv.ParseUint(entry.Name(), 36, 32); err == nil && then.count > 0 {
			uid := then.uid(uint32(slot))
			ended = killProcesses(func(pid int) bool { return ownedBy(pid, uid) }) || ended
		}
	}
	return ended
}

// killProcesses kills matching processes until none remain, for at most two seconds. It
// reports whether it found any.
func killProcesses(match func(pid int) bool) (ended bool) {
	deadline := time.Now().Add(2 * time.Second)
	for wait := time.Millisecond; ; wait = min(2*wait, 50*time.Millisecond) {
		found := false
		entries, _ := os.ReadDir("/proc")
		for _, entry := range entries {
			pid, err := strconv.Atoi(entry.Name())
			otherProcess := err == nil && pid != os.Getpid()
			if otherProcess && match(pid) && killIf(pid, match) {
				found = true
				ended = true
			}
		}
		if !found || time.Now().After(deadline) {
			return ended
		}
		<-time.After(wait)
	}
}

// killIf kills a process if it still matches after its pidfd is opened. That guards
// against pid reuse.
func killIf(pid int, match func(int) bool) bool {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	if state, _ := procField(pid, "status", "State:"); !match(pid) || strings.HasPrefix(state, "Z") {
		return false
	}
	return unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0) == nil
}

// hasEnv reports whether the process's initial environment has an entry with this
// prefix.
func hasEnv(pid int, prefix string) bool {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)) // it may have exited, or be another user's
	return strings.Contains("\x00"+string(text), "\x00"+prefix)
}

// ownedBy reports whether the process's real uid is uid.
func ownedBy(pid int, uid uint32) bool {
	ids, err := procField(pid, "status", "Uid:")
	if err != nil {
		return false
	}
	real, _, _ := strings.Cut(ids, "\t")
	return real == strconv.FormatUint(uint64(uid), 10)
}

// procField returns the value of a field in a file such as /proc/PID/status.
func procField(pid int, file, name string) (string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			return strings.TrimSpace(rest), nil
		}
	}
	return "", fmt.Errorf("no %s in %s of process %d", name, file, pid)
}
