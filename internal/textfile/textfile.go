// Package textfile turns the bytes of a file that Covey parses into UTF-8. It accepts UTF-8, with or
// without a byte order mark, and UTF-16 with one. It never guesses another encoding.
//
// A file's role decides whether it is read here, and its content never does. Manifests, lists, JSON
// and typed secrets are text. Objects, code, a map's files and binary secrets are not.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// mark is the byte order mark in UTF-8.
const mark = "\ufeff"

// ErrEncoding is wrapped by the error for input that is not text in an accepted encoding.
var ErrEncoding = errors.New("the text is not in UTF-8, or in UTF-16 with a byte order mark")

// NewReader returns the text of r without a byte order mark. A read fails at the first byte that is
// not text, with an error that names the line. Line ends stay as they are.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(transform.NewReader(r, decoder()), new(validator))
}

// NewLineReader is [NewReader] for text that consists of lines. It turns CR and CRLF into LF, and applies
// [TrimMarks] to each line.
func NewLineReader(r io.Reader) io.Reader {
	return transform.NewReader(NewReader(r), new(lineEnds))
}

// Decode is [NewReader] for bytes in memory. After an error it still returns all of the text, with
// the invalid bytes, for callers that only search another program's file for a hint.
func Decode(raw []byte) ([]byte, error) {
	if IsPlain(raw) {
		return raw, nil
	}
	text, _, err := transform.Bytes(decoder(), raw)
	if err == nil {
		_, _, err = transform.Bytes(new(validator), text)
	}
	return text, err
}

// IsPlain reports whether [Decode] would return raw itself, without an error or a copy.
func IsPlain(raw []byte) bool {
	return utf8.Valid(raw) && !bytes.HasPrefix(raw, []byte(mark)) && bytes.IndexByte(raw, 0) < 0
}

// ReadFile is [os.ReadFile] with [Decode]. Its errors name the file.
func ReadFile(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := Decode(raw)
	if err != nil {
		return text, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return text, nil
}

// WithLF returns decoded text as [NewLineReader] would.
func WithLF(text []byte) string {
	text, _, _ = transform.Bytes(new(lineEnds), text) // it has no errors
	return string(text)
}

// TrimMarks removes the byte order marks at the start of a line. cat leaves that of each file that it joins.
func TrimMarks(line []byte) []byte { return bytes.TrimLeft(line, mark) }

func decoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// validator copies UTF-8, and counts lines for its error. It also refuses NUL, because UTF-32, and
// UTF-16 without a mark, would otherwise pass as UTF-8.
type validator struct{ lines int }

func (v *validator) Reset() { v.lines = 0 }

func (v *validator) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	text, _, hasNUL := bytes.Cut(src[:n], []byte{0})
	v.lines += bytes.Count(text, []byte("\n"))
	// The messages do not quote the line, which may be a secret.
	if hasNUL {
		err = fmt.Errorf("%w: line %d has a NUL byte; save it as UTF-8", ErrEncoding, v.lines+1)
	} else if errors.Is(err, encoding.ErrInvalidUTF8) {
		err = fmt.Errorf("%w: line %d has another encoding, such as Windows-1252; save it as UTF-8", ErrEncoding, v.lines+1)
	}
	return len(text), len(text), err
}

// lineEnds turns CR and CRLF into LF, and trims the marks of each line. It does not wait for the byte after a CR, so a
// line from a pipe arrives at once.
type lineEnds struct{ afterCR, inLine bool }

func (l *lineEnds) Reset() { *l = lineEnds{} }

func (l *lineEnds) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, _ error) {
	for ; nSrc < len(src); nSrc++ {
		if !l.inLine {
			rest := TrimMarks(src[nSrc:])
			l.afterCR = l.afterCR && len(rest) == len(src)-nSrc
			nSrc = len(src) - len(rest)
			if len(rest) == 0 {
				break
			} else if !atEOF && !utf8.FullRune(rest) { // it may be the beginning of a mark
				return nDst, nSrc, transform.ErrShortSrc
			}
		}
		if nDst == len(dst) {
			return nDst, nSrc, transform.ErrShortDst
		}
		b := src[nSrc]
		switch {
		case b == '\r':
			dst[nDst] = '\n'
			nDst++
		case b != '\n' || !l.afterCR:
			dst[nDst] = b
			nDst++
		}
		l.afterCR = b == '\r'
		l.inLine = b != '\r' && b != '\n'
	}
	return nDst, nSrc, nil
}
