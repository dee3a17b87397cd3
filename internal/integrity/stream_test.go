package integrity

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestStreamsHaveTheFormatOfFiles(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	for _, want := range []string{"", "quail"} {
		err := WriteStream(path, func(w io.Writer) error {
			_, err := io.WriteString(w, want)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		got, err := ReadFile(path)
		if err != nil || string(got) != want {
			t.Errorf("the file has %q, %v; want %q", got, err, want)
		}
		err = ReadStream(path, func(r *io.SectionReader) (err error) {
			got, err = io.ReadAll(r)
			return err
		})
		if err != nil || string(got) != want {
			t.Errorf("the stream has %q, %v; want %q", got, err, want)
		}
	}
}

func TestADamagedStreamIsNotRead(t *testing.T) {
	t.Parallel()
	path, sealed := filepath.Join(t.TempDir(), "file"), Seal([]byte("quail"))
	for i := range sealed {
		flipped := bytes.Clone(sealed)
		flipped[i] ^= 1
		for _, content := range [][]byte{flipped, sealed[:i]} {
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			err := ReadStream(path, func(*io.SectionReader) error { return errors.New("it was read") })
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("%q: got %v", content, err)
			}
		}
	}
}
