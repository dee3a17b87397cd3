package chaos

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// clockVariable names the file that holds a daemon's clock offset, in seconds.
const clockVariable = "CHAOS_CLOCK"

// offsetSource is added to package time. It maps the offset file into memory.
const offsetSource = `package time

import ("syscall"; "unsafe")

var chaosOffset = func() *int64 {
	path, ok := syscall.Getenv("` + clockVariable + `")
	if !ok {
		return new(int64)
	}
	fd, _ := syscall.Open(path, syscall.O_RDONLY, 0)
	defer syscall.Close(fd)
	page, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return new(int64)
	}
	return (*int64)(unsafe.Pointer(&page[0]))
}()
`

// buildSkewable builds a daemon whose wall clock the test can move. Time namespaces leave
// the wall clock alone and libfaketime misses Go programs, so the build patches time.Now.
// That also reaches libraries, and code that bypasses package internal/clock.
func buildSkewable(dir string) error {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("find GOROOT: %w", err)
	}
	pkg := filepath.Join(strings.TrimSpace(string(root)), "src", "time")
	source, err := os.ReadFile(filepath.Join(pkg, "time.go"))
	if err != nil {
		return err
	}
	const anchor = "\tmono -= startNano\n"
	before, after, ok := strings.Cut(string(source), anchor)
	if !ok {
		return fmt.Errorf("time.Now no longer contains %q", anchor)
	}
	replace := map[string]string{}
	for name, text := range map[string]string{"time.go": before + anchor + "\tsec += *chaosOffset\n" + after, "chaos.go": offsetSource} {
		replace[filepath.Join(pkg, name)] = filepath.Join(dir, name)
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	overlay, _ := json.Marshal(map[string]any{"Replace": replace}) // plain strings
	path := filepath.Join(dir, "overlay.json")
	if err := errors.Join(err, os.WriteFile(path, overlay, 0o600)); err != nil {
		return err
	}
	// The first build compiles everything again.
	build := exec.Command("go", "build", "-overlay", path, "-ldflags=-s -w", "-o", dir, "../../cmd/covey")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the daemon: %w: %s", err, out)
	}
	return nil
}

// setClock sets the offset of the machine's wall clock. It lasts through restarts.
func (m *machine) setClock(offset time.Duration) error {
	f, err := os.OpenFile(m.clock, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(binary.Write(f, binary.NativeEndian, int64(offset/time.Second)), f.Close())
}

// skew moves one node's clock by ten days, in either direction. Half of the time the node
// also restarts with that clock.
func skew(s *nemesis) (func(), string) {
	if !s.cluster.skewed.TryLock() {
		return nil, ""
	}
	m, offset := s.victim(), time.Duration(2*s.rand.IntN(2)-1)*240*time.Hour
	s.check(m.setClock(offset))
	if s.rand.IntN(2) == 0 {
		m.end(syscall.SIGKILL)
		s.start(m)
	}
	return func() {
		s.check(m.setClock(0))
		s.cluster.skewed.Unlock()
	}, fmt.Sprintf("%s by %v", m.name, offset)
}

// checkSkewable proves that setClock moves a daemon's clock.
func (c *cluster) checkSkewable(m *machine) error {
	if err := m.setClock(48 * time.Hour); err != nil {
		return err
	}
	resp, err := http.Head("http://" + m.api() + "/livez")
	if err := errors.Join(err, m.setClock(0)); err != nil {
		return err
	}
	defer resp.Body.Close()
	if date, _ := http.ParseTime(resp.Header.Get("Date")); time.Until(date) < 24*time.Hour {
		return fmt.Errorf("the clock of %s did not move: it shows %v", m.name, date)
	}
	return nil
}
