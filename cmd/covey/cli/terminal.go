package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// terminal reports whether a standard stream is connected to a terminal.
func terminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = unescaped(w)
	}
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// terminalWidth returns the columns of the terminal that w writes to, or 0 if it is none.
func terminalWidth(w io.Writer) int {
	file, ok := unescaped(w).(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(file.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// escaped protects a terminal from the control characters in logs, errors, keys and
// responses, all of which strangers can influence. A pipe or file gets the bytes unchanged.
func escaped(f *os.File) io.Writer {
	if terminal(f) {
		return &escaper{w: f}
	}
	return f
}

// unescaped undoes escaped, for the command's own colors and cursor movements.
func unescaped(w io.Writer) io.Writer {
	if e, ok := w.(*escaper); ok {
		return e.w
	}
	return w
}

// escaper writes invalid UTF-8 and control characters as text, such as \x1b. Tabs and line
// ends pass. It is safe for concurrent use.
type escaper struct {
	w io.Writer

	mu      sync.Mutex
	partial []byte // the start of a character that the next write completes
}

func (e *escaper) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	in := append(e.partial, p...)
	out := make([]byte, 0, len(p))
	for utf8.FullRune(in) {
		r, n := utf8.DecodeRune(in)
		layout := r == '\n' || r == '\t' || bytes.HasPrefix(in, []byte("\r\n"))
		if unicode.IsControl(r) && !layout || r == utf8.RuneError && n == 1 {
			for _, b := range in[:n] {
				out = fmt.Appendf(out, `\x%02x`, b)
			}
		} else {
			out = append(out, in[:n]...)
		}
		in = in[n:]
	}
	e.partial = bytes.Clone(in)
	if _, err := e.w.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}
