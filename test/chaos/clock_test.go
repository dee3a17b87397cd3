package chaos

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// clockVariable names the file that holds a daemon's clock offset, in seconds.
const clockVariable = "CHAOS_CLOCK"

// skewable says whether testdata/skew supports this processor.
const skewable = runtime.GOARCH == "amd64"

// buildSkewable builds a daemon whose wall clock the test can move. Only its main package differs
// from the real one, so the build cache has the rest.
func buildSkewable(dir string) error {
	if !skewable {
		return testenv.Build(dir, "cmd/covey")
	}
	added, err := filepath.Abs("../../cmd/covey/chaos.go")
	source, path := filepath.Join(dir, "chaos.go"), filepath.Join(dir, "overlay.json")
	overlay, _ := json.Marshal(map[string]any{"Replace": map[string]string{added: source}}) // plain strings
	err = errors.Join(err, os.WriteFile(path, overlay, 0o600),
		os.WriteFile(source, []byte(`package main; import _ "github.com/covey-dev/covey/test/chaos/testdata/skew"`), 0o600))
	if err != nil {
		return err
	}
	build := exec.Command("go", "build", "-trimpath", "-overlay", path, "-ldflags=-s -w -checklinkname=0", "-o", dir, "../../cmd/covey")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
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
	if !skewable || !s.cluster.skewed.TryLock() {
		return nil, ""
	}
	// A deletion can leave a single voter for a while, whose clock no other can outvote.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if status, err := s.cluster.admin.Status(ctx); err != nil || !status.Quorum || status.Voters < 3 {
		s.cluster.skewed.Unlock()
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
	if !skewable {
		c.t.Logf("no clock is moved on %s", runtime.GOARCH)
		return nil
	}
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
