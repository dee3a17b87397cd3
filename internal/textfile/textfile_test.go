package textfile

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding/unicode"
)

func utf16(t testing.TB, order unicode.Endianness, mark unicode.BOMPolicy, text string) string {
	t.Helper()
	encoded, err := unicode.UTF16(order, mark).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return encoded
}

func TestAcceptedEncodingsGiveTheSameText(t *testing.T) {
	t.Parallel()
	for _, want := range []string{"", "a", "Zoë\r\n𝄞 日本\r", strings.Repeat("Grüße 𝄞\n", 3000)} {
		for name, raw := range map[string]string{
			"UTF-8":             want,
			"UTF-8 with a mark": "\ufeff" + want,
			"UTF-16LE":          utf16(t, unicode.LittleEndian, unicode.UseBOM, want),
			"UTF-16BE":          utf16(t, unicode.BigEndian, unicode.UseBOM, want),
		} {
			if got, err := Decode([]byte(raw)); err != nil || string(got) != want {
				t.Errorf("%s: Decode gave %.20q, %v; want %.20q", name, got, err, want)
			}
			if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(raw)))); err != nil || string(got) != want {
				t.Errorf("%s: the reader gave %.20q, %v; want %.20q", name, got, err, want)
			}
		}
	}
}

func TestOtherEncodingsAreRefusedWithTheirLine(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, raw, want string }{
		{"Windows-1252", "a\nGr\xfc\xdfe\n", "line 2 has another encoding"},
		{"Windows-1252 after a mark", "\ufeffGr\xfc\xdfe", "line 1 has another encoding"},
		{"far into the file", strings.Repeat("a\n", 9000) + "\xfc", "line 9001 has another encoding"},
		{"a cut character", "Zo\xc3", "line 1 has another encoding"},
		{"UTF-16 without a mark", utf16(t, unicode.LittleEndian, unicode.IgnoreBOM, "Zoë\n"), "line 1 has a NUL byte"},
		{"UTF-16 appended to UTF-8", "a\n" + utf16(t, unicode.LittleEndian, unicode.IgnoreBOM, "b\n"), "line 2 has a NUL byte"},
		{"UTF-32", "\xff\xfe\x00\x00a\x00\x00\x00", "line 1 has a NUL byte"},
	} {
		_, whole := Decode([]byte(tc.raw))
		_, streamed := io.ReadAll(NewLineReader(strings.NewReader(tc.raw)))
		for _, err := range []error{whole, streamed} {
			if !errors.Is(err, ErrEncoding) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
			}
		}
	}
}

func TestEveryLineEndBecomesLF(t *testing.T) {
	t.Parallel()
	const raw, want = "a\rb\r\nc\n\r\r\nd\r", "a\nb\nc\n\n\nd\n"
	if got, err := io.ReadAll(NewLineReader(iotest.OneByteReader(strings.NewReader(raw)))); err != nil || string(got) != want {
		t.Errorf("the reader gave %q, %v", got, err)
	}
	if got := WithLF([]byte(raw)); got != want {
		t.Errorf("WithLF gave %q", got)
	}
}

func TestJoinedFilesLoseTheirMarks(t *testing.T) {
	t.Parallel()
	const want = "a\n日本\nb\ufeff\n\nc\n"
	parts := []string{"a\r\n", "", "日本\n", "b\ufeff\r", "\nc\n", ""}
	var utf8, wide string
	for _, part := range parts {
		utf8 += "\ufeff" + part
		wide += utf16(t, unicode.LittleEndian, unicode.IgnoreBOM, "\ufeff"+part)
	}
	for _, raw := range []string{utf8, wide} {
		for _, r := range []io.Reader{strings.NewReader(raw), iotest.OneByteReader(strings.NewReader(raw))} {
			if got, err := io.ReadAll(NewLineReader(r)); err != nil || string(got) != want {
				t.Errorf("the reader gave %q, %v", got, err)
			}
		}
	}
	if got := WithLF([]byte(utf8)); got != want {
		t.Errorf("WithLF gave %q", got)
	}
	// Some of these marks lie across the end of a buffer.
	got, err := io.ReadAll(NewLineReader(strings.NewReader(strings.Repeat("\ufeffä\r\n", 9000))))
	if err != nil || string(got) != strings.Repeat("ä\n", 9000) {
		t.Errorf("many files gave %d bytes, %v", len(got), err)
	}
}

func TestReadFileNamesTheFileAndKeepsTheTextForHints(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "rules")
	if _, err := ReadFile(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	const raw = "# f\xfcr alle\n*.sql\n"
	if err := os.WriteFile(path, []byte(raw), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := ReadFile(path); !errors.Is(err, ErrEncoding) || !strings.Contains(err.Error(), path) || string(text) != raw {
		t.Errorf("got %q, %v", text, err)
	}
}

func FuzzStreamingAgreesWithDecode(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00\r\x00"))
	f.Add([]byte("a\n\xfc"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		whole, wholeErr := Decode(raw)
		streamed, streamErr := io.ReadAll(NewReader(iotest.HalfReader(bytes.NewReader(raw))))
		if (wholeErr == nil) != (streamErr == nil) || wholeErr == nil && !bytes.Equal(whole, streamed) {
			t.Errorf("Decode gave %q, %v; the reader gave %q, %v", whole, wholeErr, streamed, streamErr)
		}
	})
}
