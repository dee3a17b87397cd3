package cli

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/test/testenv"
)

func TestEscaperShowsControlCharactersAsText(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	w := &escaper{w: &out}
	for _, text := range []string{"\x1b[2J\ra\tb\r\n", "\xc3", "\xa4\xc2", "\x9b\x9b"} { // ä and CSI, each split in two
		_, _ = io.WriteString(w, text)
	}
	if want := `\x1b[2J\x0da` + "\tb\r\nä" + `\xc2\x9b\x9b`; out.String() != want {
		t.Errorf("wrote %q, want %q", out.String(), want)
	}
}

func TestStalledLogReaderDoesNotBlockTheNode(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		r, w := io.Pipe()
		log := &lossyLog{w: w}
		for range 2 * logBacklog {
			_, _ = io.WriteString(log, "x")
		}
		go func() { synctest.Wait(); w.Close() }()
		if kept, _ := io.ReadAll(r); len(kept) != 1+logBacklog {
			t.Errorf("kept %d lines, want %d", len(kept), 1+logBacklog)
		}
	})
}
