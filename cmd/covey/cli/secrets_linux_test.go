package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// terminalWith returns a terminal in which text has been pasted.
func terminalWith(t *testing.T, text string) *os.File {
	t.Helper()
	open := func(path string) *os.File {
		f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	keyboard := open("/dev/ptmx")
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	if err := errors.Join(err, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	in := open(fmt.Sprint("/dev/pts/", number))
	if _, err := keyboard.WriteString(text); err != nil {
		t.Fatal(err)
	}
	return in
}

func TestHiddenPromptNeverTruncatesAValue(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"s3cret\n":                       "s3cret",
		"s3cret\r\n":                     "s3cret",
		"-----BEGIN\nkey\n-----END":      "",
		"-----BEGIN\nkey":                "",
		strings.Repeat("x", 5000) + "\n": "",
	} {
		in := terminalWith(t, text)
		if got, err := readHidden(t.Context(), in); string(got) != want || (err == nil) != (want != "") {
			t.Errorf("%.30q: got %.30q, %v", text, got, err)
		}
		if left, err := drainTerminal(in); len(left) > 0 || err != nil {
			t.Errorf("%.30q: the shell would get %q, %v", text, left, err)
		}
	}
}
