package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
)

// maxInMemory limits a blob that a node without disk space passes on. A piece of an object fits.
const maxInMemory = 64 << 20

// intake receives a new blob. It stages it on disk, or in memory once the disk has no room, so that
// one full disk does not stop the writes through its node. It is not safe for concurrent use.
type intake struct {
	store *Store
	hold  *budget.Hold
	// Either staged is set, or noSpace and data are.
	staged  *tempBlob
	noSpace error
	data    []byte
}

// takeIn reads all of r. The caller must commit or discard a staged blob.
func (s *Store) takeIn(ctx context.Context, r io.Reader) (_ *intake, err error) {
	in := &intake{store: s, hold: budget.From(ctx)}
	if in.staged, err = s.newTempBlob(0, s.watermark()); err != nil {
		if err := in.leaveDisk(err); err != nil {
			return nil, err
		}
	}
	if err := copyChecked(ctx, in, r); err != nil {
		if in.staged != nil {
			in.staged.discard()
		}
		return nil, fmt.Errorf("put blob: %w", err)
	}
	return in, nil
}

// Write implements io.Writer.
func (in *intake) Write(p []byte) (n int, err error) {
	if in.staged != nil {
		if n, err = in.staged.Write(p); err == nil {
			return n, nil
		}
		if err := in.leaveDisk(err); err != nil {
			return n, err
		}
	}
	if err := in.grow(int64(len(in.data) + len(p) - n)); err != nil {
		return n, err
	}
	in.data = append(in.data, p[n:]...)
	return len(p), nil
}

// leaveDisk moves what is staged to memory. It returns cause if that cannot help.
func (in *intake) leaveDisk(cause error) error {
	s := in.store
	nodes := len(s.staying(Digest{}))
	othersSuffice := s.diskIsCache() || nodes > s.durable(nodes)
	if !errors.Is(cause, ErrNoSpace) || !othersSuffice {
		return cause
	}
	in.noSpace = cause
	st := in.staged
	if st == nil {
		return nil
	}
	in.staged = nil
	defer st.discard()
	if err := in.grow(st.size); err != nil {
		return err
	}
	f, err := s.fs.Open(st.file.Name())
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	in.data = in.data[:st.size]
	if _, err := io.ReadFull(f, in.data); err != nil {
		return err
	}
	return matches(st.hash, Sum(in.data))
}

// grow makes room for size bytes in all, and charges them to the request.
func (in *intake) grow(size int64) error {
	switch {
	case size > in.store.cfg.SizeMax:
		return errdefs.ErrTooLarge
	case size > maxInMemory:
		return errdefs.WithRemedy(in.noSpace, "use another node, or free some space on this one")
	case size <= int64(cap(in.data)):
		return nil
	}
	size = min(size+size/2, maxInMemory)
	if err := in.hold.Cover(size); err != nil {
		return err
	}
	in.data = slices.Grow(in.data, int(size)-len(in.data))
	return nil
}

func (in *intake) sum() (_ Digest, size int64) {
	if in.staged != nil {
		return in.staged.digest(), in.staged.size
	}
	return Sum(in.data), int64(len(in.data))
}

// passOn makes a blob in memory durable without this node.
func (in *intake) passOn(ctx context.Context, d Digest) error {
	s := in.store
	size := int64(len(in.data))
	if s.usesRemote() {
		return s.upload(ctx, d, bytes.NewReader(in.data), size)
	}
	// No transfer from here may outlast the request that pays for the memory.
	defer s.inMemory.add(d, in.data)()
	return replicate(ctx, s, d, size, in.noSpace)
}
