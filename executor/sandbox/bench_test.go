//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// BenchmarkStart measures a small program from Start to exit. The difference between
// bare and sandboxed is the sandbox's cold start overhead. Cleanup is excluded because
// it is off the call path.
func BenchmarkStart(b *testing.B) {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		b.Fatal(err)
	}
	defer null.Close()
	b.Run("bare", func(b *testing.B) {
		for b.Loop() {
			cmd := exec.Command("/bin/true")
			cmd.Stdin, cmd.Stdout, cmd.Stderr = null, null, null
			if err := cmd.Start(); err != nil {
				b.Fatal(err)
			}
			b.StopTimer()
			_ = cmd.Wait()
			b.StartTimer()
		}
	})
	for _, m := range modesFor(os.Geteuid()) {
		b.Run(m.name, func(b *testing.B) {
			s := newSandbox(b, m)
			for b.Loop() {
				p, err := s.Start(b.Context(), Spec{Instance: "bench", Path: "/bin/true", Memory: 64 << 20})
				if err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				p.Kill()
				testenv.Poll(b, jailReady(s))
				b.StartTimer()
			}
		})
	}
}

// BenchmarkMount measures setting the memory limit and mounting the code and cache in a
// prewarmed process, both in one batch and separately.
func BenchmarkMount(b *testing.B) {
	s := newSandbox(b)
	if !s.CanMount() {
		b.Skip("directories cannot be shown to a running instance here")
	}
	places := []Mount{{Source: b.TempDir(), Target: TaskDir}, {Source: b.TempDir(), Target: CacheDir}}
	for _, c := range []struct {
		name string
		show func(p *Process) error
	}{
		{"limit", func(p *Process) error { return p.Limit(64 << 20) }},
		{"together", func(p *Process) error { return p.Mount(places...) }},
		{"apart", func(p *Process) error { return errors.Join(p.Mount(places[0]), p.Mount(places[1])) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				p, err := s.Start(b.Context(), Spec{Instance: "bench", Path: "/bin/sleep", Args: []string{"sleep", "60"}})
				if err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
				if err := c.show(p); err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				p.Kill()
				testenv.Poll(b, jailReady(s))
				b.StartTimer()
			}
		})
	}
}

// jailReady describes a node that is not in the middle of a burst.
func jailReady(s *Sandbox) func() error {
	return func() error {
		if len(s.jailPool.ready) < jailsReady/2 {
			return errors.New("jails are still being made")
		}
		return nil
	}
}
