package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDamageIsNeverServed(t *testing.T) {
	t.Parallel()
	data := content(1, 3*blockSize+7)
	flipped := bytes.Clone(data)
	flipped[2*blockSize+1] ^= 1
	damages := map[string][]byte{"flipped": flipped, "truncated": data[:2*blockSize], "empty": {}, "extended": append(bytes.Clone(data), 0), "deleted": nil}
	for name, damaged := range damages {
		for _, nodes := range [][]string{{"a"}, {"a", "b"}} {
			for _, offset := range []int64{0, blockSize + 5} {
				t.Run(fmt.Sprint(name, nodes, offset), func(t *testing.T) {
					t.Parallel()
					c := newCluster(t, nodes...)
					c.chunk = blockSize
					s := c.stores["a"]
					d := mustPut(t, s, data)
					mustRead(t, s, d, data)
					overwrite(t, s.path(d), damaged)
					got, err := readFrom(t.Context(), s, d, offset)
					switch {
					case !bytes.HasPrefix(data[offset:], got):
						t.Error("wrong bytes were served")
					case len(nodes) == 1 && (err == nil || !strings.Contains(err.Error(), s.path(d))):
						t.Errorf("the error does not name the file: %v", err)
					case len(nodes) > 1 && (err != nil || len(got) != len(data[offset:])):
						t.Errorf("read %d bytes despite a second replica: %v", len(got), err)
					}
					if kept, _ := os.ReadFile(filepath.Join(s.dir(quarantineDir), d.hex())); !bytes.Equal(kept, damaged) {
						t.Error("the damaged file was not kept")
					}
				})
			}
		}
	}
}

// readFrom uses Open for a whole blob and Stream for a range.
func readFrom(ctx context.Context, s *Store, d Digest, offset int64) (data []byte, err error) {
	var r io.ReadCloser
	if offset == 0 {
		r, err = s.Open(ctx, d)
	} else {
		r, err = s.Stream(ctx, d, offset)
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// overwrite changes a file in place, or deletes it if data is nil.
func overwrite(t *testing.T, path string, data []byte) {
	t.Helper()
	err := errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, data, 0o600))
	if data == nil {
		err = os.Remove(path)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRangeReadsOnlyItsBlocksAndPutReplacesDamage(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a")
	s, data := c.stores["a"], content(1, 4*blockSize)
	d := mustPut(t, s, data)
	c.corrupt("a", d) // in the third block
	if got := mustStream(t, s, d, 3*blockSize); !bytes.Equal(got, data[3*blockSize:]) {
		t.Error("wrong bytes were served")
	}
	mustPut(t, s, data)
	mustRead(t, s, d, data)
}
