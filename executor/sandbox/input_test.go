//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// childInput reads paths from descriptor 3: that of its own payload, and then those of another instance's.
func childInput() {
	text, _ := io.ReadAll(os.NewFile(3, "paths"))
	paths := strings.Fields(string(text))
	own, _ := os.ReadFile(paths[0])
	_ = os.Chmod(paths[0], 0o666)
	fmt.Println("read:", string(own))
	fmt.Println("changed:", os.WriteFile(paths[0], nil, 0) == nil || os.Remove(paths[0]) == nil)
	fmt.Println("planted:", os.WriteFile(paths[0]+"2", nil, 0o644) == nil)
	fmt.Println("spied:", tryOpen(paths[1]) == nil || tryOpen(paths[2]) == nil)
}

func writeInput(t *testing.T, c *child, text string) (outside, inside string) {
	t.Helper()
	f, err := c.sandbox.CreateInput()
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	inside, _, err = c.LinkInput(f.Name(), "2023/01.csv")
	if err != nil {
		t.Fatal(err)
	}
	links, _ := filepath.Glob(filepath.Join(c.jail.inputs, "*", "2023", "01.csv"))
	return links[0], inside
}

func TestModesShowAnInstanceOnlyItsOwnInputs(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		other := startChild(t, s, "sleep")
		otherOutside, otherInside := writeInput(t, other, "secret")
		theirs, ours, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer theirs.Close()
		c := startChild(t, s, "input", func(spec *Spec) { spec.Files = []*os.File{theirs} })
		outside, inside := writeInput(t, c, "payload")
		fmt.Fprintln(ours, inside, otherOutside, otherInside)
		_ = ours.Close()
		want := "read: payload\n"
		if hides(s.mode) || s.mode.namespaces {
			want += "changed: false\nplanted: false\nspied: false\n"
		}
		if got := c.output(t); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		c.Kill()
		if _, err := os.Stat(filepath.Dir(outside)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the payload outlives its instance: %v", err)
		}
		if _, _, err := c.LinkInput(otherOutside, "2023/01.csv"); err == nil {
			t.Error("an instance that has exited got a payload")
		}
	})
}

func TestNewDeletesTheInputsOfAKilledDaemon(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	left := filepath.Join(cfg.DataDir, "inputs", "left")
	if err := os.MkdirAll(left, 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want the directory gone", err)
	}
}
