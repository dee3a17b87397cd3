package testenv

import (
	"errors"
	"fmt"
	"os"
)

// Damage is one way in which a disk can lose or change a file.
type Damage struct {
	Name  string
	Apply func(path string) error
}

// Damages returns ways to damage a file with the given content: deleting, emptying and
// truncating it, and flipping a bit in up to flips places. The flips are spread over the
// non-zero bytes, since the others are mostly padding, and always include the last one.
func Damages(content []byte, flips int) []Damage {
	all := []Damage{{"deleted", os.Remove}}
	if len(content) == 0 {
		return all
	}
	for _, size := range []int{0, len(content) / 2, len(content) - 1} {
		all = append(all, Damage{fmt.Sprintf("cut to %d bytes", size), func(path string) error {
			return os.Truncate(path, int64(size))
		}})
	}
	var used []int
	for at, b := range content {
		if b != 0 {
			used = append(used, at)
		}
	}
	flips = min(flips, len(used))
	for i := range flips {
		at := used[len(used)-1-i*len(used)/flips]
		all = append(all, Damage{fmt.Sprintf("bit %d of byte %d flipped", i%8, at), func(path string) error {
			return FlipBit(path, at, i%8)
		}})
	}
	return all
}

// FlipBit flips one bit in place, so that a process that has the file open sees it.
func FlipBit(path string, at, bit int) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	b := make([]byte, 1)
	if _, err = f.ReadAt(b, int64(at)); err == nil {
		b[0] ^= 1 << bit
		_, err = f.WriteAt(b, int64(at))
	}
	return errors.Join(err, f.Close())
}
