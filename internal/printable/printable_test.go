package printable

import (
	"errors"
	"io"
	"testing"
)

func TestTextIsOneShortLine(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"grüß": "grüß", "a\n\x1b[2J": "a  [2J", "a\xffb": "a b", "üüüüü": "üü…"} {
		if got := Text(text, 8); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
	if err := Error(io.ErrUnexpectedEOF, 8); !errors.Is(err, io.ErrUnexpectedEOF) || err.Error() != "unexp…" {
		t.Errorf("got %v, want a short error with its cause", err)
	}
}
