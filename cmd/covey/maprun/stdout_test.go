package maprun

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/node/client"
)

// runProgram runs a program's answers in a drawn order, and is killed after that many changes. It reports whether it has finished.
func runProgram(t *rapid.T, dir string, answers map[string]answer, changes int) bool {
	folder := &outFolder{dir: dir}
	journal, _, err := folder.open()
	if err != nil {
		t.Fatal(err)
	}
	defer journal.file.Close() // a killed command flushes nothing
	m := &Run{
		source: &source{Config: &Config{OutDir: dir, Say: func(string, ...any) {}}, root: "/in"}, opts: new(client.MapOptions),
		journal: journal, earlier: journal.origin, to: &mortalFolder{folder, changes}, stdout: stdoutChoice{applies: true, isLog: journal.hasFiles},
	}
	if err := journal.begin(origin{Run: "run"}); err != nil {
		t.Fatal(err)
	}
	unread := slices.Sorted(maps.Keys(answers))
	var running []client.MapInput
	for len(unread)+len(running) > 0 && err == nil {
		if len(running) == 0 || len(unread) > 0 && rapid.Bool().Draw(t, "read") {
			in := client.MapInput{Name: "/in/" + unread[0]}
			m.prepare(&in)
			running = append(running, in)
			unread = unread[1:]
			continue
		}
		at := rapid.IntRange(0, len(running)-1).Draw(t, "finished")
		in := running[at]
		running = slices.Delete(running, at, at+1)
		r := answers[filepath.Base(in.Name)].result(in, m.opts)
		r.Name = in.Name
		r.Call.Bytes = int64(len(r.Body))
		err = m.Record(t.Context(), r, Outcome{}, func(Report) error { return nil })
	}
	if err == nil {
		_, err = m.Finish(t.Context())
	}
	if errors.Is(err, errKilled) {
		return false
	}
	if err = errors.Join(err, journal.flush(), m.CheckLeftovers(t.Context())); err != nil || m.rejected > 0 {
		t.Fatalf("%d inputs have failed, and the run with %v", m.rejected, err)
	}
	return true
}

func TestARunChoosesBetweenFilesAndStandardOutputInAnyOrder(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		top, err := os.MkdirTemp(parent, "")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(top)
		answers := map[string]answer{}
		// Each part of the run may have one more input.
		for _, name := range []string{"c", "a", "d", "b"} {
			answers[name] = rapid.SampledFrom([]answer{
				{}, {}, {content: name + " is fine"}, {names: []string{name, name + ".bak"}, content: "changed"},
			}).Draw(t, name)
			if rapid.Bool().Draw(t, "run") {
				runProgram(t, top+"/out", answers, rapid.IntRange(0, 6).Draw(t, "changes"))
			}
		}
		if !runProgram(t, top+"/out", answers, 1000) {
			t.Fatal("the last part was killed")
		}
		files, printed := map[string]string{}, map[string]string{}
		silent := true
		for input, a := range answers {
			for _, name := range a.names {
				files[name] = a.content
			}
			printed[input] = a.content
			silent = silent && a.content == ""
		}
		want := printed
		if len(files) > 0 || silent {
			want = files
		}
		if got := readTree(t, top); !maps.Equal(got, want) {
			t.Fatalf("the folder has %q, want %q", got, want)
		}
	})
}
