//go:build linux

package testnet

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/test/testenv"
)

// nobody is the user that runs the servers. PostgreSQL refuses to run as root.
const nobody = 65534

// Postgres starts PostgreSQL on port 5432 of every address, until the test ends. The user,
// the password and the database are all "postgres".
func (n *Net) Postgres() {
	n.t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		testenv.Missing(n.t, "PostgreSQL")
	}
	bin := filepath.Dir(found[len(found)-1])
	dir := n.serverDir()
	n.check(os.WriteFile(dir+"/password", []byte("postgres"), 0o644))
	initdb := unprivileged(dir, bin+"/initdb", "-D", "data", "-U", "postgres", "--pwfile=password", "--no-sync", "--no-locale", "-E", "UTF8")
	if out, err := initdb.CombinedOutput(); err != nil {
		n.t.Fatalf("initdb: %v\n%s", err, out)
	}
	n.check(os.WriteFile(dir+"/data/pg_hba.conf", []byte("host all all all scram-sha-256\n"), 0o600))
	n.serve(unprivileged(dir, bin+"/postgres", "-D", "data", "-h", "*", "-k", dir, "-F", "-c", "shared_buffers=16MB"),
		bin+"/pg_isready", "-h", "127.0.0.1", "-U", "postgres")
}

// Redis starts Redis on port 6379 of every address, until the test ends.
func (n *Net) Redis() {
	n.t.Helper()
	n.serve(unprivileged(n.serverDir(), testenv.Program(n.t, "redis-server"), "--save", "", "--protected-mode", "no"),
		testenv.Program(n.t, "redis-cli"), "ping")
}

// serverDir returns a directory for nobody, who cannot enter those of t.TempDir.
func (n *Net) serverDir() string {
	dir, err := os.MkdirTemp("/tmp", "covey-testnet-")
	n.check(err)
	n.t.Cleanup(func() { _ = filetree.Remove(dir) })
	n.check(os.Chown(dir, nobody, nobody))
	return dir
}

func unprivileged(dir, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=/usr/bin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	return cmd
}

// serve starts a server and waits until the probe command succeeds.
func (n *Net) serve(cmd *exec.Cmd, probe ...string) {
	n.t.Helper()
	var log bytes.Buffer
	cmd.Stdout = &log
	cmd.Stderr = &log
	cmd.SysProcAttr.Pdeathsig = syscall.SIGINT
	events := make(chan error, 2) // started, then exited
	go func() {
		runtime.LockOSThread() // the death signal follows the thread
		defer runtime.UnlockOSThread()
		events <- cmd.Start()
		events <- cmd.Wait()
	}()
	n.check(<-events)
	n.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGINT)
		if err := <-events; n.t.Failed() {
			n.t.Logf("%s: %v\n%s", cmd.Path, err, &log)
		}
	})
	testenv.Within(n.t, 3*testenv.Timeout, cmd.Path+" is ready", func() error { return exec.Command(probe[0], probe[1:]...).Run() })
}
