package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/node/keys"
)

// ErrIncomplete means that a backup is truncated or damaged, and must not be used.
var ErrIncomplete = errors.New("backup is incomplete or damaged")

// maxSummary limits the summary, in bytes. JSON can take six bytes for one.
const maxSummary = 6*maxNames*maxName + 1<<20

// Contents describes a backup whose every byte has been checked.
type Contents struct {
	Summary
	Functions int `json:"functions"`
	// HasKey is set if the backup has the sealing key.
	HasKey bool `json:"has_key"`
	// Sealed lists the secrets and other values that only the sealing key opens.
	Sealed []string `json:"sealed,omitempty"`

	connections []string
}

// Verify reads a whole backup and checks all that a restore would. With the content of an age
// key file as identity, it also decrypts the sealing key. Meanwhile, it keeps a copy of the event
// store in the temporary directory. Blobs that the backup has skipped are not an error.
func Verify(r io.Reader, identity []byte) (*Contents, error) {
	scratch, err := os.MkdirTemp("", scratchPattern)
	if err != nil {
		return nil, err
	}
	defer func() { _ = filetree.Remove(scratch) }()
	return verify(r, scratch, identity)
}

func verify(r io.Reader, eventsDir string, identity []byte) (*Contents, error) {
	contents, err := read(r, sink{
		state: io.Discard, eventsDir: eventsDir,
		key: func(encrypted io.Reader) (err error) {
			if identity != nil {
				_, err = keys.Import(encrypted, identity)
			}
			return err
		},
		blob: func(r io.Reader) (blob.Digest, error) {
			sum := sha256.New()
			_, err := io.Copy(sum, r)
			return blob.Digest(sum.Sum(nil)), err
		},
	})
	if err == nil && identity != nil && !contents.HasKey {
		return nil, errors.New("the backup has no sealing key for the identity to decrypt; it was taken without --recipient")
	}
	return contents, err
}

// sink receives the parts of a backup. They may be unusable until read has succeeded.
type sink struct {
	state io.Writer
	key   func(io.Reader) error
	blob  func(io.Reader) (blob.Digest, error)
	// eventsDir receives the event store. If it is empty, only the end marker checks that store.
	eventsDir string
}

// reader checks the entries of a backup against each other.
type reader struct {
	sink
	// missing holds the blobs that are referenced, and have been neither found nor skipped so far.
	missing map[blob.Digest]bool
	// damaged names the last blob if it does not match its digest. The next entry must skip it.
	damaged     string
	lacksEvents bool
	contents    Contents
}

// read checks a backup and passes its parts on. Verify and Restore share it, so that they agree.
func read(from io.Reader, to sink) (*Contents, error) {
	sum := crc32.NewIEEE()
	in := tar.NewReader(io.TeeReader(from, sum))
	if err := readFormat(in); err != nil {
		return nil, err
	}
	if head, err := in.Next(); err != nil || head.Name != entryState {
		return nil, fmt.Errorf("the state is missing: %w", errors.Join(ErrIncomplete, err))
	}
	view, err := state.ReadSnapshot(io.TeeReader(in, to.state))
	if err != nil {
		return nil, err
	}
	r := &reader{sink: to, missing: map[blob.Digest]bool{}, lacksEvents: view.EventsBootstrapNode() != ""}
	for digest := range view.Digests() {
		r.expect(digest)
	}
	for {
		head, err := in.Next()
		if err != nil {
			return nil, fmt.Errorf("%w: the end marker is missing: %w", ErrIncomplete, err)
		}
		if r.damaged != "" && head.Name != entrySkipped+r.damaged {
			return nil, fmt.Errorf("read blob %s: %w", r.damaged, blob.ErrMismatch)
		}
		if head.Name == entryEnd {
			if err := r.end(in, sum.Sum(nil)); err != nil {
				return nil, fmt.Errorf("%w: %w", ErrIncomplete, err)
			}
			r.contents.Functions = len(view.Functions(""))
			r.contents.Sealed = view.DescribeSealed()
			for _, c := range state.List[*clusterpb.Connection](view, "") {
				r.contents.connections = append(r.contents.connections, c.GetApp()+"/"+c.GetName())
			}
			return &r.contents, nil
		}
		if err := r.entry(head.Name, head.Size, in); err != nil {
			return nil, fmt.Errorf("read %.100s: %w", head.Name, err)
		}
	}
}

// readFormat reads the first entry, so that a backup of another format is not mistaken for a damaged one.
func readFormat(in *tar.Reader) error {
	if head, err := in.Next(); err != nil || head.Name != entryFormat {
		return fmt.Errorf("this is not a backup: %w", errors.Join(ErrIncomplete, err))
	}
	var found uint
	if _, err := fmt.Fscanln(io.LimitReader(in, 16), &found); err != nil {
		return fmt.Errorf("%w: read its format: %w", ErrIncomplete, err)
	}
	if found > format {
		return fmt.Errorf("the backup has format %d, and this build reads up to %d; use the release that wrote it, or a later one", found, format)
	}
	return nil
}

func (r *reader) expect(digest string) {
	if d, err := blob.ParseDigest(digest); err == nil {
		r.missing[d] = true
	}
}

func (r *reader) entry(name string, size int64, in io.Reader) error {
	kind, digest, _ := strings.Cut(name, "/")
	want, err := blob.ParseDigest(digest)
	switch {
	case name == entryKey:
		r.contents.HasKey = true
		return r.key(in)
	case name == entrySummary:
		return readSummary(in, &r.contents.Summary)
	case name == entryEvents:
		r.lacksEvents = false
		if r.eventsDir == "" {
			return nil
		}
		return broker.Restore(r.eventsDir, in, size, func(hex string) { r.expect(blob.DigestPrefix + hex) })
	case err == nil && kind+"/" == entrySkipped:
		r.damaged = ""
	case err == nil && kind+"/" == entryBlobs:
		got, err := r.blob(in)
		if err != nil {
			return err
		} else if got != want {
			r.damaged = digest
			return nil
		}
	default:
		return fmt.Errorf("unknown entry: %w", ErrIncomplete)
	}
	delete(r.missing, want)
	return nil
}

// end checks that nothing is missing, and compares the end marker with sum.
func (r *reader) end(in io.Reader, sum []byte) error {
	for d := range r.missing {
		return fmt.Errorf("it lacks %d of the blobs that it references, such as %s", len(r.missing), d)
	}
	if r.lacksEvents {
		return errors.New("it lacks the event store")
	}
	return checkEnd(in, sum)
}

// checkEnd compares the end marker with sum.
func checkEnd(in io.Reader, sum []byte) error {
	want, err := io.ReadAll(io.LimitReader(in, crc32.Size))
	if err == nil && !bytes.Equal(want, sum) {
		return errors.New("it does not match the checksum in its end marker")
	}
	return err
}

func readSummary(in io.Reader, s *Summary) error {
	return json.NewDecoder(io.LimitReader(in, maxSummary)).Decode(s)
}

// Summarize calls write, and returns the summary and the size of the backup that it writes to w.
// It fails with [ErrIncomplete] unless that is whole and matches its checksum, because a proxy can
// make a download that was cut look complete. Unlike [Verify], it needs no disk.
func Summarize(w io.Writer, write func(io.Writer) error) (s Summary, size int64, err error) {
	r, copied := io.Pipe()
	var damage error
	var reading sync.WaitGroup
	reading.Go(func() { // ends when the pipe is closed
		counted := io.TeeReader(r, &meter{add: func(n int) error { size += int64(n); return nil }})
		s, damage = skim(counted)
		_, _ = io.Copy(io.Discard, counted)
	})
	err = write(io.MultiWriter(w, copied))
	_ = copied.Close()
	reading.Wait()
	if err == nil && damage != nil {
		err = fmt.Errorf("%w after %d bytes (%w); check the node and any proxy in front of it, and back up again", ErrIncomplete, size, damage)
	}
	return s, size, err
}

// skim reads a backup to its last byte, and checks only its end marker.
func skim(from io.Reader) (s Summary, _ error) {
	sum := crc32.NewIEEE()
	in := tar.NewReader(io.TeeReader(from, sum))
	for {
		head, err := in.Next()
		if err != nil {
			return s, fmt.Errorf("the end marker is missing: %w", err)
		}
		switch head.Name {
		case entrySummary:
			if err := readSummary(in, &s); err != nil {
				return s, fmt.Errorf("read the summary: %w", err)
			}
		case entryEnd:
			if err := checkEnd(in, sum.Sum(nil)); err != nil {
				return s, err
			}
			// The rest of the marker's block, and the two empty blocks that end a tar archive.
			_, err := io.CopyN(io.Discard, from, 3*512-crc32.Size)
			return s, err
		}
	}
}

// meter is a writer that only reports the size of each write.
type meter struct{ add func(n int) error }

// Write implements io.Writer.
func (m *meter) Write(p []byte) (int, error) { return len(p), m.add(len(p)) }
