package testenv

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// crashDirVariable tells the child process of Crashes where to work.
const crashDirVariable = "COVEY_TEST_CRASH_DIR"

// Crashes runs work on dir, and returns a copy of dir for each state in which kill -9 could leave it,
// in order. It does not simulate a power cut, which also loses what was not synced.
//
// work runs in a child process that repeats the test up to this call, so a top-level test may call
// Crashes once. The child stops at every system call of work's own goroutine, but not of others.
func Crashes(t *testing.T, dir string, work func(dir string)) (copies []string) {
	t.Helper()
	if dir := os.Getenv(crashDirVariable); dir != "" {
		onOwnThread(func() {
			_, _ = fmt.Fprintln(os.NewFile(3, "thread"), syscall.Gettid())
			_, _ = io.Copy(io.Discard, os.Stdin) // ends once the parent traces this thread
			work(dir)
		})
		t.SkipNow()
	}
	var last map[string]fileContent
	err := traceChild(t, dir, func() error {
		files, err := readTree(dir)
		if err != nil || maps.Equal(files, last) {
			return err
		}
		last = files
		copies = append(copies, t.TempDir())
		return writeTree(copies[len(copies)-1], files)
	})
	if err != nil {
		t.Fatal(err)
	}
	return copies
}

// onOwnThread runs f on a thread that ends with it. That is never the main thread, because its
// tracer would take the exit status of the process.
func onOwnThread(f func()) {
	var running sync.WaitGroup
	running.Go(func() {
		runtime.LockOSThread()
		if syscall.Gettid() != os.Getpid() {
			f()
			return
		}
		defer runtime.UnlockOSThread()
		onOwnThread(f)
	})
	running.Wait()
}

// traceChild runs the test in a child process, and calls stopped before and after each system call of its work.
func traceChild(t *testing.T, dir string, stopped func() error) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	var out strings.Builder
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	// A traced thread looks busy, and signals to preempt it would keep it from making progress.
	cmd.Env = append(os.Environ(), crashDirVariable+"="+dir, "GODEBUG=asyncpreemptoff=1")
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.ExtraFiles = []*os.File{w}
	proceed, err := cmd.StdinPipe()
	if err != nil {
		return errors.Join(err, w.Close())
	}
	if err := errors.Join(cmd.Start(), w.Close()); err != nil {
		return err
	}
	var thread int
	if _, err = fmt.Fscan(r, &thread); err == nil {
		err = trace(thread, proceed, stopped)
	}
	_ = proceed.Close() // trace has, unless it failed
	if err := errors.Join(err, cmd.Wait()); err != nil {
		return fmt.Errorf("trace the test's child process: %w\n%s", err, &out)
	}
	return nil
}

// trace attaches to a thread, closes proceed, and follows the thread to its end.
func trace(thread int, proceed io.Closer, stopped func() error) error {
	runtime.LockOSThread() // only the thread that attached may trace
	defer runtime.UnlockOSThread()
	if err := syscall.PtraceAttach(thread); err != nil {
		return os.NewSyscallError("ptrace", err)
	}
	var failed error
	for {
		var status syscall.WaitStatus
		if _, err := syscall.Wait4(thread, &status, syscall.WALL, nil); err != nil || !status.Stopped() {
			return errors.Join(failed, err)
		}
		signal := status.StopSignal()
		if signal == syscall.SIGSTOP { // from attaching
			failed = proceed.Close()
		}
		if signal == syscall.SIGSTOP || signal == syscall.SIGTRAP {
			signal = 0
		}
		if failed == nil {
			failed = stopped()
		}
		_ = syscall.PtraceSyscall(thread, int(signal)) // if the thread has ended, Wait4 says so
	}
}

// fileContent leaves out a hole at the end of a file. Reading bbolt's at every stop would take minutes.
type fileContent struct {
	data string
	size int64
}

// readTree returns the content of each file by its relative path. A directory's path ends with a slash.
func readTree(dir string) (map[string]fileContent, error) {
	files := map[string]fileContent{}
	return files, fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			files[path+"/"] = fileContent{}
			return err
		}
		files[path], err = readContent(filepath.Join(dir, path))
		return err
	})
}

func readContent(path string) (fileContent, error) {
	f, err := os.Open(path)
	if err != nil {
		return fileContent{}, err
	}
	defer f.Close()
	var end int64
	for err == nil {
		var start int64
		if start, err = f.Seek(end, unix.SEEK_DATA); err == nil {
			end, err = f.Seek(start, unix.SEEK_HOLE)
		}
	}
	if !errors.Is(err, unix.ENXIO) { // which means that no data follows
		return fileContent{}, err
	}
	data := make([]byte, end)
	if _, err := f.ReadAt(data, 0); err != nil {
		return fileContent{}, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	return fileContent{string(data), size}, err
}

func writeTree(dir string, files map[string]fileContent) error {
	for path, content := range files {
		parent, name := filepath.Split(path)
		err := os.MkdirAll(filepath.Join(dir, parent), 0o700)
		if err == nil && name != "" {
			to := filepath.Join(dir, path)
			err = errors.Join(os.WriteFile(to, []byte(content.data), 0o600), os.Truncate(to, content.size))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
