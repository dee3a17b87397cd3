package sandbox

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/covey-dev/covey/executor/network"
)

// Mount points in an instance's root, for use with Process.Mount. They follow AWS
// Lambda's paths, which some programs hard-code.
const (
	// TaskDir is for the function's code.
	TaskDir = "/var/task"
	// CacheDir is for precompiled code.
	CacheDir = "/var/cache/covey"
	// OptDir is for Lambda layers.
	OptDir = "/opt"
	// RuntimeDir is for packages that the cluster provides.
	RuntimeDir = "/var/runtime"
	// SecretsDir is for the mount that StageSecrets returns.
	SecretsDir = "/run/secrets"
	// BaseDir has the whole of Spec.Base.
	BaseDir = "/var/base"
)

// Hostname is what instances with namespaces see instead of the machine's name.
const Hostname = "covey"

// InBase returns where an instance sees a path of its Spec.Base. Images also install software in /opt,
// where functions have their layers, and AWS's do so in /var/lang. Other text stays as it is.
func InBase(path string) string {
	if strings.HasPrefix(path, OptDir+"/") || strings.HasPrefix(path, "/var/lang/") {
		return BaseDir + path
	}
	return path
}

// DefaultNoFile is how many descriptors a process may have open, unless the daemon's own limit
// is lower. That is six for each call at the highest concurrency.
const DefaultNoFile = 1 << 16

// DescriptorsPerInstance is how many of the daemon's descriptors an instance takes: its data plane,
// two output pipes, a pidfd, the pipe for its exit status, its counter of kills, and six for its network.
const DescriptorsPerInstance = 12

// Usage is what an instance has used so far.
type Usage struct {
	// Peak is the most memory in bytes, with the kernel's own and files in /tmp, but without the
	// file cache.
	Peak int64
	CPU  time.Duration
}

// Mount maps a host directory to a path in an instance.
type Mount struct {
	// Source is an absolute path on the host.
	Source string
	// Target is one of the mount points above, and must not be mounted yet.
	Target string
	// Writable gives the directory a private layer for changes, within TmpSize or Scratch. It needs
	// the same of the machine as an image does. At most one mount may have it.
	Writable bool
}

// Image is the file system of a container image.
type Image struct {
	// Dir is the host directory that holds the layers.
	Dir string
	// Layers names overlayfs's lower directories within Dir, topmost first. The names must
	// fit in about 3,900 bytes together.
	Layers []string
}

// Spec describes one instance to start.
type Spec struct {
	// Instance names the instance in logs and errors. Required; letters, digits,
	// '-' and '_' only.
	Instance string

	// Code is the program. It is executed by descriptor, so the instance needs no
	// access to its directory. The file must be world-readable and executable (0555),
	// or the "exec" step fails with EACCES. It must not be open for writing (ETXTBSY).
	// The caller keeps it open until Start returns. Set exactly one of Code and Path.
	Code *os.File
	// Path is the program's absolute path inside the instance.
	Path string

	// Base, if set, is a host directory with the root of another system. Its programs, libraries and
	// /etc replace the host's, read-only. It requires CanUseBase.
	Base string
	// Image, if set, is the instance's root in place of the host's directories. It is
	// writable, within TmpSize, and the program runs as root of a user namespace.
	Image *Image
	// AwaitsImage starts the instance for an image that Process.EnterImage will give it.
	// It requires CanMount.
	AwaitsImage bool
	// Init, if set, gives an image's first process a child that waits on this socket to become
	// process 1 of a nested PID namespace. Spawner must be set too, and leads to a child that starts
	// further processes there. See package initproc.
	Init, Spawner *os.File

	// Args includes argv[0]. The default is just the instance name.
	Args []string
	// Env is the environment. Start adds HOME and TMPDIR if missing, and inherits
	// nothing from the daemon.
	Env []string
	// DirEnv, if set, names one more variable, whose value is the private directory.
	DirEnv string

	// Files become descriptors 3, 4, … of the program. Nothing else is
	// inherited. The caller closes its copies after Start.
	Files []*os.File
	// Stdout and Stderr are descriptors 1 and 2; nil means /dev/null.
	Stdout, Stderr *os.File

	// Memory is the limit in bytes, or 0 for none. At the limit, the kernel kills the instance's
	// largest process. Without a memory cgroup, the sandbox polls, and kills the whole instance.
	Memory int64
	// Pids limits processes and threads together; 0 means 1024.
	Pids int
	// NoFile limits open descriptors; 0 means DefaultNoFile.
	NoFile int
	// TmpSize limits the private /tmp in bytes; 0 means Memory, but at least 512 MiB. Files there
	// count towards Memory.
	TmpSize int64
	// Scratch, if set, is the size of a disk that holds /tmp and the writable layer instead. It
	// requires root.
	Scratch int64

	// Network is assigned to the instance's link before the program starts. If it is nil,
	// the link refuses everything until the caller assigns it.
	Network *network.Owner
	// ReadPaths lists additional absolute paths that the instance may read.
	ReadPaths []string
	// Mounts are added read-only if the instance has a mount namespace, and are ignored otherwise.
	Mounts []Mount
	// ReadProc lets child processes read /proc/self under landlock. That takes access
	// to all of /proc, including the command lines of other processes.
	ReadProc bool
	// WritePaths lists absolute directories that the instance may write to. Start
	// recursively changes their owner to the instance's user and never restores it. Nothing bounds
	// these writes, so they are only for programs and input that the node's operator has installed.
	WritePaths []string
	// MinLevel makes Start fail with ErrLevel if the machine's level is lower.
	MinLevel Level
}

// State describes how a process exited. The zero value means that it is still running.
type State struct {
	// Exited is false while the process is running.
	Exited bool
	// Code is the exit code, or -1 if a signal killed the process.
	Code int
	// Signal is the signal that killed the process, or 0.
	Signal syscall.Signal
	// OOM is true if any process of the instance was OOM-killed.
	OOM bool
	// Pressure is true if that was for lack of memory on the node, below the instance's own limit.
	Pressure bool
	// Thrashed counts the bytes of files that the instance has read again, because its memory limit could not
	// hold them. It is 0 if they are few, or unknown.
	Thrashed int64
	// Unmeasurable, if set, is why polling could not measure the instance, and therefore killed it.
	Unmeasurable error
	// CPUTime and Peak are the final readings for the whole instance.
	CPUTime time.Duration
	Peak    int64
}

var (
	// ErrLevel is returned by Start when Spec.MinLevel exceeds this machine's level.
	// Retrying will not help; use another node.
	ErrLevel = errors.New("sandbox level too low")

	// ErrNoUID is returned by Start when every uid in the configured range is in use.
	ErrNoUID = errors.New("no free user id for an instance")

	// ErrNoDescriptors and ErrNoPids are wrapped by the error of Shortage. Stopping an instance helps.
	ErrNoDescriptors = errors.New("the node is short of file descriptors")
	ErrNoPids        = errors.New("the node is short of process ids")

	// ErrClosed is returned by Start after Close.
	ErrClosed = errors.New("sandbox is closed")

	// ErrOldKernel is wrapped by New's error if the kernel lacks what every instance needs.
	ErrOldKernel = errors.New("a node needs Linux 5.12 or later")
	// ErrUnsupported is wrapped by New's error if this machine cannot start instances.
	ErrUnsupported = errors.New("sandbox not supported on this machine")
)

// SetupError reports a failed system call during sandbox setup. The function's code has
// not run.
type SetupError struct {
	// Step names the step, such as "mount proc" or "exec".
	Step string
	// Errno is the system call's error. ENOEXEC or ENOENT at the "exec" step means that
	// the code is not an executable for this machine.
	Errno syscall.Errno
}

// Error returns the step and the cause.
func (e *SetupError) Error() string { return fmt.Sprintf("%s: %v", e.Step, e.Errno) }

// Unwrap returns the errno, so that errors.Is(err, syscall.ENOEXEC) works.
func (e *SetupError) Unwrap() error { return e.Errno }

// WrittenQuery says what [Process.Written] looks for.
type WrittenQuery struct {
	// Began is the time after which a change of a database counts.
	Began time.Time
	// Ready is the same for other files, or zero to ignore them. What a start writes, the next start writes again.
	Ready time.Time
	// WorkDir adds the working directories to the usual places for data, and Volumes adds those of an image.
	WorkDir bool
	Volumes []string
	// Temporary has patterns for the names of databases that do not count; see [Written.DatabaseName].
	Temporary []string
	// Known is the [Written.Database] of an earlier search, or "". It counts for as long as it exists, even if it is no longer open.
	Known string
}

// Written has the paths of files that will be lost with an instance. Either may be "".
type Written struct {
	Database string
	// DatabaseName is the same for every instance. It is relative if the file lies in the working directory, and
	// names the database itself in place of its journal.
	DatabaseName string
	// File is any other file, except for temporary ones, caches and logs.
	File string
}
