package maprun

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
)

// checkRefused checks that an input fails, and that its failure does not remove the file that its name leads to.
func checkRefused(t *testing.T, folder *outFolder, name string) {
	t.Helper()
	if err := os.WriteFile(folder.locate(name), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var in client.MapInput
	folder.prepare(name, &in)
	if in.Err == nil {
		t.Errorf("%q may name a result", name)
	}
	if err := folder.remove(t.Context(), name); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(folder.locate(name)); err != nil {
		t.Error(err)
	}
}

func TestResultsDoNotFollowALinkOutOfTheFolder(t *testing.T) {
	t.Parallel()
	folder := &outFolder{dir: t.TempDir()}
	if err := errors.Join(os.Symlink(t.TempDir(), folder.locate("link")), os.Mkdir(folder.locate("link/deep"), 0o700)); err != nil {
		t.Fatal(err)
	}
	checkRefused(t, folder, "link/a")
	checkRefused(t, folder, "link/deep/a")
}

func TestKeysThatDifferInCaseOrNormalizationDoNotShareAFile(t *testing.T) {
	t.Parallel()
	folder := &outFolder{dir: t.TempDir()}
	// The journal's second name imitates a file system that ignores case.
	if err := errors.Join(os.WriteFile(folder.locate(journalFile), nil, 0o600), os.WriteFile(folder.locate(".COVEY-MAP"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	journal, _, err := folder.open()
	if err != nil {
		t.Fatal(err)
	}
	defer journal.close()
	for _, key := range []string{"A", "B", "caf\u00e9", "\u03c3", "D/1", "d/2"} {
		var in client.MapInput
		folder.prepare(key, &in)
		if in.Err != nil {
			t.Error(in.Err)
		}
	}
	checkRefused(t, folder, "a")
	checkRefused(t, folder, "cafe\u0301")
	checkRefused(t, folder, "\u03c2") // the other lower-case sigma
	checkRefused(t, folder, "d")
	checkRefused(t, folder, "B\u200c")
	var below client.MapInput
	if folder.prepare("b/c", &below); below.Err == nil {
		t.Error("the result B may be the folder of another")
	}
}

func TestNoSpellingOfAResultReachesGitOrTheJournal(t *testing.T) {
	t.Parallel()
	for _, name := range []string{".git/config", "a/.GIT/config", ".g\u200cit/config", "\ufeff.covey-map", ".git./config", ".git /config", "GIT~1/config"} {
		if isResultName(name) {
			t.Errorf("%+q may name a result", name)
		}
	}
}

func TestResultsCannotMakeAFolderIntoABareRepository(t *testing.T) {
	t.Parallel()
	folder := &outFolder{dir: t.TempDir()}
	for name, want := range map[string]bool{"HEAD": false, "a/HEAD": false, "HEAD.": false, "head": true, "HEAD.txt": true, "HEAD/a": true} {
		if got := folder.accepts(name); got != want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	caseless := &outFolder{dir: t.TempDir(), folds: []func(string) string{strings.ToLower}, spellings: map[uint64]uint64{}}
	if caseless.accepts("a/Head") {
		t.Error("a result may be named Head where the file system ignores case")
	}
}

func TestKeyThatIsNoFileBelowTheFolderFailsAlone(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", ".", "../a", "/a", "a//b", "a/", journalFile, ".COVEY-MAP", "a/.Git/config", "a\x00", "a/" + strings.Repeat("b", 256)} {
		var in client.MapInput
		new(outFolder).prepare(key, &in)
		if in.Err == nil {
			t.Errorf("%q may name a result", key)
		}
	}
}

func TestKeyThatAnotherResultBlocksFailsAlone(t *testing.T) {
	t.Parallel()
	folder := &outFolder{dir: t.TempDir()}
	if err := errors.Join(os.WriteFile(folder.locate("file"), nil, 0o600), os.Mkdir(folder.locate("folder"), 0o700)); err != nil {
		t.Fatal(err)
	}
	var failed []string
	for key := range strings.FieldsSeq("a a.txt a/b a/c/d ab/c file/a folder folder/a") {
		var in client.MapInput
		folder.prepare(key, &in)
		if in.Err != nil {
			failed = append(failed, key)
		}
	}
	if got, want := strings.Join(failed, " "), "a/b a/c/d file/a folder"; got != want {
		t.Errorf("%q have failed, want %q", got, want)
	}
}
