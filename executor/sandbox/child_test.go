//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// childPrograms lists the programs that tests run as instances or as unsandboxed
// daemons.
func childPrograms() map[string]func() {
	return map[string]func(){
		"container": childContainer,
		"daemon":    childDaemon,
		"leaks":     childLeaks,
		"starved":   shortOfDescriptors,
		"cgroup":    childCgroup,
		"describe":  childDescribe,
		"exit3":     func() { os.Exit(3) },
		"sleep":     childSleep,
		"escape":    childEscape,
		"linger":    childLinger,
		"orphans":   childOrphans,
		"spy":       childSpy,
		"serve":     childServe,
		"hog":       childHog,
		"spin":      childSpin,
		"delegate":  childDelegate,
		"forks":     childForks,
		"litter":    childLitter,
		"abstract":  childAbstract,
		"suicide":   childSuicide,
		"forbidden": childForbidden,
		"proc":      childProc,
		"input":     childInput,
	}
}

// forever waits for a signal. The runtime would report a bare select{} as a deadlock.
func forever() {
	for {
		time.Sleep(time.Hour) // sleeps until a signal
	}
}

// childSleep prints information about itself and waits for a signal.
func childSleep() {
	fmt.Println("ready")
	forever()
}

// childProc prints the sizes of some files in /proc, and the mount flags of /proc/sys.
func childProc() {
	var mount unix.Statfs_t
	_ = unix.Statfs("/proc/sys", &mount)
	report := map[string]int{"sys flags": int(mount.Flags)}
	for _, name := range []string{"version", "interrupts", "kallsyms", "cmdline"} {
		text, _ := os.ReadFile("/proc/" + name)
		report[name] = len(text)
	}
	printReport(report)
}

// childSuicide tries to kill pid 1 and every other process that it can signal.
func childSuicide() {
	printReport(map[string]string{
		"kill 1":  outcome(unix.Kill(1, unix.SIGKILL)),
		"trace 1": outcome(unix.PtraceAttach(1)),
		"mem 1":   outcome(tryOpen("/proc/1/mem")),
	})
}

// childEscape tries to survive: it ignores SIGTERM and leaves a grandchild in a new
// session with no descriptors.
func childEscape() {
	signal.Ignore(syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	token := os.Args[1]
	again := func(program string) {
		cmd := exec.Command("/proc/self/exe", token)
		cmd.Env = []string{childVariable + "=" + program} // drops the sandbox's marker
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if err := cmd.Start(); err != nil {
			fmt.Println("cannot escape:", err)
			os.Exit(1)
		}
	}
	again("linger")
	fmt.Println("ready")
	forever()
}

// childLinger forks again to orphan itself, and closes all descriptors.
func childLinger() {
	signal.Ignore(syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	if os.Getppid() != 1 && len(os.Args) == 2 {
		cmd := exec.Command("/proc/self/exe", os.Args[1], "second")
		cmd.Env = os.Environ()
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if cmd.Start() == nil {
			return
		}
	}
	for fd := range 64 {
		// Go's runtime would crash without its epoll and eventfd.
		if target, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", fd)); !strings.HasPrefix(target, "anon_inode:") {
			_ = unix.Close(fd)
		}
	}
	forever()
}

// childOrphans creates orphans that exit, and reports how many zombies remain.
func childOrphans() {
	for range 5 {
		if out, err := exec.Command("/bin/sh", "-c", "(sleep 0.01 &) ; exit 0").CombinedOutput(); err != nil {
			fmt.Println("cannot fork:", err, string(out))
			os.Exit(1)
		}
	}
	count := func() (living, zombies int) {
		files, _ := filepath.Glob("/proc/[0-9]*/stat")
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				continue
			}
			_, rest, _ := bytes.Cut(text, []byte(") "))
			if bytes.HasPrefix(rest, []byte("Z")) {
				zombies++
			} else {
				living++
			}
		}
		return living, zombies
	}
	var report map[string]int
	for deadline := time.Now().Add(time.Minute / 2); report == nil || time.Now().Before(deadline); {
		living, zombies := count()
		report = map[string]int{"living": living, "zombies": zombies}
		if living == 2 && zombies == 0 {
			break
		}
		time.Sleep(5 * time.Millisecond) // sleeps between polls
	}
	printReport(report)
}

// spyReport is childSpy's output.
type spyReport struct {
	UID, GID, Pid int
	NoNewPrivs    string
	Capabilities  string
	Seccomp       string
	Env           []string
	Descriptors   map[string]string
	Dir           string
	Hostname      string
	Attempts      map[string]string // attempt → outcome
	Environs      string            // environments of other processes that could be read
	Interfaces    []string
	Processes     int
}

// childSpy tries to reach everything that its arguments name: paths to read,
// addresses to dial (tcp:, unix:) and processes to signal (pid:).
func childSpy() {
	r := spyReport{UID: os.Getuid(), GID: os.Getgid(), Pid: os.Getpid(), Env: os.Environ(), Attempts: map[string]string{}}
	r.Dir, _ = os.Getwd()
	r.Hostname, _ = os.Hostname()
	r.Descriptors = map[string]string{}
	for fd := range 256 {
		if link, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd)); err == nil {
			flags, _ := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
			if flags&unix.FD_CLOEXEC == 0 { // the others belong to the Go runtime
				r.Descriptors[strconv.Itoa(fd)] = link
			}
		}
	}
	r.NoNewPrivs, _ = procField(os.Getpid(), "status", "NoNewPrivs:")
	r.Capabilities, _ = procField(os.Getpid(), "status", "CapEff:")
	r.Seccomp, _ = procField(os.Getpid(), "status", "Seccomp:")
	for _, target := range os.Args[1:] {
		kind, rest, _ := strings.Cut(target, ":")
		var err error
		switch kind {
		case "tcp", "unix":
			var conn net.Conn
			if conn, err = net.DialTimeout(kind, rest, time.Minute/2); err == nil {
				_ = conn.Close()
			}
		case "pid":
			pid, _ := strconv.Atoi(rest)
			err = unix.Kill(pid, 0)
		default:
			err = tryOpen(target)
		}
		r.Attempts[target] = outcome(err)
	}
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		r.Processes++
		if pid != os.Getpid() {
			text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
			r.Environs += string(text)
		}
	}
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		r.Interfaces = append(r.Interfaces, i.Name)
	}
	printReport(r)
}

// tryOpen opens a file or lists a directory.
func tryOpen(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

// childForbidden makes system calls that the filter refuses.
func childForbidden() {
	dir, _ := os.Getwd()
	_, _, clone3 := unix.Syscall(unix.SYS_CLONE3, 0, 0, 0)
	_, _, clone := unix.Syscall6(unix.SYS_CLONE, unix.CLONE_NEWUSER|uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	_, _, uring := unix.Syscall(unix.SYS_IO_URING_SETUP, 1, 0, 0)
	_, _, bpf := unix.Syscall(unix.SYS_BPF, 0, 0, 0)
	_, _, keyctl := unix.Syscall(unix.SYS_KEYCTL, 0, 0, 0)
	_, _, tiocsti := unix.Syscall(unix.SYS_IOCTL, 1, unix.TIOCSTI, 0)
	_, _, diag := unix.Syscall(unix.SYS_SOCKET, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_SOCK_DIAG)
	printReport(map[string]string{
		"sock_diag":  diag.Error(),
		"mount":      outcome(unix.Mount("none", dir, "tmpfs", 0, "")),
		"unshare":    outcome(unix.Unshare(unix.CLONE_NEWUSER)),
		"ptrace":     outcome(unix.PtraceAttach(1)),
		"clone user": clone.Error(),
		"clone3":     clone3.Error(),
		"io_uring":   uring.Error(),
		"bpf":        bpf.Error(),
		"keyctl":     keyctl.Error(),
		"tiocsti":    tiocsti.Error(),
	})
}

// childServe listens on a socket in the private directory and responds once.
func childServe() {
	dir, _ := os.Getwd()
	l, err := net.Listen("unix", filepath.Join(dir, "plugin.sock"))
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println("ready")
	conn, err := l.Accept()
	if err != nil {
		os.Exit(1)
	}
	_, _ = conn.Write([]byte("hello"))
	_ = conn.Close()
	forever()
}

// childAbstract listens on an abstract socket, which no directory protects.
func childAbstract() {
	if _, err := net.Listen("unix", "@"+os.Args[1]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println("ready")
	forever()
}

// childHog touches the given number of MiB, then waits.
func childHog() {
	mib, _ := strconv.Atoi(os.Args[1])
	memory := make([]byte, mib<<20)
	for i := 0; i < len(memory); i += 4096 {
		memory[i] = 1
	}
	fmt.Println("ready")
	time.Sleep(time.Hour) // sleeps until a signal
	fmt.Println(memory[0])
}

// childSpin uses the CPU for a while, then waits.
func childSpin() {
	var use unix.Rusage
	for use.Utime.Nano() < int64(200*time.Millisecond) {
		for range 100_000 {
			_ = strconv.Itoa(7)
		}
		_ = unix.Getrusage(unix.RUSAGE_SELF, &use)
	}
	fmt.Println("ready")
	forever()
}

// childDelegate leaves the spinning to another process, as a web app's runtime does.
func childDelegate() {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = []string{childVariable + "=spin"}
	cmd.Stdout = os.Stdout
	fmt.Println(cmd.Run())
}

// childForks starts processes until it hits the limit.
func childForks() {
	for n := 0; ; n++ {
		if err := exec.Command("/bin/sleep", "60").Start(); err != nil || n == 200 {
			printReport(map[string]any{"started": n, "error": outcome(err)})
			return
		}
	}
}

// childLitter writes files to every writable location.
func childLitter() {
	dir, _ := os.Getwd()
	attempt := map[string]string{}
	for _, place := range []string{dir, os.TempDir(), "/usr", "/etc", "/", "/dev", "/proc/sys/kernel", filepath.Dir(dir)} {
		err := os.WriteFile(filepath.Join(place, "litter"), []byte("x"), 0o600)
		attempt[place] = "refused"
		if err == nil {
			attempt[place] = "written"
		}
	}
	locked := filepath.Join(dir, "locked", "deeper")
	_ = os.MkdirAll(locked, 0o700)
	_ = os.Symlink("/", filepath.Join(dir, "root"))
	_ = os.Chmod(filepath.Dir(locked), 0)
	attempt["umask"] = fmt.Sprintf("%03o", unix.Umask(0))
	printReport(attempt)
}
