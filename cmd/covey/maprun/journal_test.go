package maprun

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestJournalKeepsWhatPrecedesATornRecord(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal")
	add := func(key string) *journal {
		j, err := openJournal(path, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(j.close)
		if err := errors.Join(j.begin(origin{Run: key}), j.append(record{Key: []byte(key), Bytes: 3}, strings.NewReader("a\nb")), j.sync()); err != nil {
			t.Fatal(err)
		}
		if _, err := openJournal(path, 0o600); !errors.Is(err, errJournalLocked) {
			t.Errorf("a second run got %v", err)
		}
		return j
	}
	first := add("one")
	first.close()
	add("two").close()
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for cut := first.size; cut < int64(len(whole)); cut += 7 {
		if err := os.WriteFile(path, whole[:cut], 0o600); err != nil {
			t.Fatal(err)
		}
		add("three").close()
		j := add("four")
		for key, want := range map[string]bool{"one": true, "two": false, "three": true} {
			if record, result := j.find([]byte(key)); (record != nil) != want || want && sumOf(result) != sumOf(strings.NewReader("a\nb")) {
				t.Errorf("after a cut at %d, %s has the record %+v", cut, key, record)
			}
		}
		j.close()
	}
}

func TestJournalThatIsALinkIsRefused(t *testing.T) {
	t.Parallel()
	folder := &outFolder{dir: t.TempDir()}
	if err := os.Symlink(filepath.Join(t.TempDir(), "profile"), folder.locate(journalFile)); err != nil {
		t.Fatal(err)
	}
	if j, _, err := folder.open(); err == nil {
		j.close()
		t.Error("the run would overwrite the link's target")
	}
}
