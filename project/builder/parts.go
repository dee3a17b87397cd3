package builder

import (
	"archive/zip"
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// partFormat must change whenever the same files give another archive.
	partFormat = 1
	// racyTime exceeds the coarsest timestamps, those of FAT. As in Git, the digest of a file that
	// is younger is not remembered, because a second change might get the same timestamps.
	racyTime = 3 * time.Second
	// maxSpooled limits the parts that wait in temporary files for their upload. The others are packed again during it.
	maxSpooled = 1 << 30
)

// Part is an archive that changes less often than a function's code.
type Part struct {
	wire.Blob
	// Unpacked is the disk space of its files.
	Unpacked uint64
	// What names its content in a word, such as "dependencies".
	What string
	// Open reads the archive, until the [Code] is closed. It fails if a file has changed since the build.
	Open func() (io.ReadCloser, error)
}

// fileSet is a directory or a zip that has files of a package.
type fileSet struct {
	path  string
	files fs.FS // nil for a zip
	// id is set if the files never change, and then identifies their content.
	id string
}

// entry is a file or a link with its name in the package.
type entry struct {
	archive.File
	from   *fileSet // nil for a link that only the package has
	source string   // its name in from
	zipped *zip.File
}

func (s *fileSet) entry(f archive.File, into string) entry {
	e := entry{File: f, from: s, source: f.Name}
	e.Name = into + f.Name
	return e
}

// zipEntry returns the entry for a file of the zip at path.
func zipEntry(f *zip.File, path string) entry {
	return entry{File: archive.File{Name: f.Name, Size: int64(f.UncompressedSize64)}, from: &fileSet{path: path}, source: f.Name, zipped: f}
}

func (e entry) addTo(w *archive.Writer) error {
	if e.zipped != nil {
		renamed := *e.zipped
		renamed.Name = e.Name
		return w.Copy([]*zip.File{&renamed})
	}
	if e.Link != "" {
		return w.AddContent(e.File, strings.NewReader(e.Link))
	}
	f, err := e.from.files.Open(e.source)
	if err != nil {
		return err
	}
	defer f.Close() // read-only
	return w.AddContent(e.File, f)
}

// stamp returns a text that changes with the content of the entries, without reading that, and the time of their
// last change. Tools such as cp -p and rsync restore a file's mtime, but they cannot restore its ctime.
func stamp(entries []entry) (text string, changed time.Time, _ error) {
	h := sha256.New()
	fmt.Fprintln(h, partFormat, runtime.Version())
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if strings.HasSuffix(module.Path, "/compress") { // its output may differ between versions
				fmt.Fprintln(h, module.Version)
			}
		}
	}
	for _, e := range entries {
		fmt.Fprintf(h, "%q %q %q %t %d\n", e.Name, e.source, e.Link, e.Exec, e.Size)
		if e.Link != "" {
			continue
		}
		if e.from.id != "" {
			fmt.Fprintln(h, e.from.id)
			continue
		}
		path := e.from.path
		if e.zipped == nil {
			path = filepath.Join(path, e.source)
		} else {
			fmt.Fprintln(h, e.zipped.CRC32) // the zip may have been replaced since it was opened
		}
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			return "", changed, fmt.Errorf("read %s: %w", path, err)
		}
		fmt.Fprintln(h, st.Dev, st.Ino, st.Size, st.Mtim, st.Ctim)
		for _, at := range []time.Time{time.Unix(st.Mtim.Unix()), time.Unix(st.Ctim.Unix())} {
			if at.After(changed) {
				changed = at
			}
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)), changed, nil
}

// packer makes one part.
type packer struct {
	entries []entry
	stamp   string
	// record is the file of the build cache that has the part's digest, or "" if that must not be remembered.
	record string
	// spool is the temporary file with the archive, or "" if there is none.
	spool string
}

// packParts finds the digests of the groups' archives. It packs only those that the build cache does not know.
func packParts(ctx context.Context, groups []group, opts Options, now time.Time) ([]Part, error) {
	records := recordsDir()
	parts := make([]Part, len(groups))
	unknown := map[int]*packer{}
	var total, spooled int64
	for i, g := range groups {
		text, changed, err := stamp(g.entries)
		if err != nil {
			return nil, err
		}
		p := &packer{entries: g.entries, stamp: text}
		parts[i] = Part{Unpacked: unpackedSize(g.entries), What: g.what, Open: p.open}
		if records != "" && now.Sub(changed) > racyTime {
			p.record = filepath.Join(records, text)
		}
		if known, err := os.ReadFile(p.record); err == nil && json.Unmarshal(known, &parts[i].Blob) == nil {
			_ = os.Chtimes(p.record, time.Time{}, now) // otherwise it expires early
			keeps := opts.KeepParts && !isHuge(g.entries) && parts[i].Size <= maxKeptPart
			if !keeps || p.restore(opts.Dir, parts[i].Size) {
				continue
			}
		}
		unknown[i] = p
		size := weightOf(g.entries)
		total += size
		if !isHuge(g.entries) && spooled+size <= maxSpooled {
			spooled += size
			p.spool = filepath.Join(opts.Dir, text+".zip")
		}
	}
	if len(unknown) == 0 {
		return parts, nil
	}
	pruneRecords(records, now)
	advance := func(int64) {}
	if opts.Packing != nil {
		advance = opts.Packing(total)
	}
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(runtime.NumCPU())
	for i, p := range unknown {
		work.Go(func() (err error) {
			if parts[i].Blob, err = p.pack(ctx, advance); err == nil && opts.KeepParts && parts[i].Size <= maxKeptPart {
				p.keep()
			}
			return err
		})
	}
	err := work.Wait()
	if opts.KeepParts {
		prunePacked(packedDir(), maxKeptParts)
	}
	return parts, err
}

// isHuge reports whether a part is one huge file. That is not deflated, so reading it again is as quick as reading a copy.
func isHuge(entries []entry) bool { return len(entries) == 1 && weightOf(entries) > 4*largeFile }

// pack returns the archive's digest and size, and remembers them.
func (p *packer) pack(ctx context.Context, advance func(int64)) (_ wire.Blob, err error) {
	sum := sha256.New()
	out := &countingWriter{ctx: ctx, to: sum}
	if p.spool != "" {
		_ = os.Remove(p.spool) // an earlier one may be a link into the cache
		f, createErr := os.Create(p.spool)
		if createErr != nil {
			return wire.Blob{}, createErr
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		out.to = io.MultiWriter(sum, f)
	}
	if err := p.write(out, advance); err != nil {
		return wire.Blob{}, err
	}
	blob := wire.Blob{Digest: fmt.Sprintf("sha256:%x", sum.Sum(nil)), Size: out.bytes}
	if p.record != "" {
		text, _ := json.Marshal(blob) // it holds a string and a number
		remember(p.record, text)
	}
	return blob, nil
}

// write writes the archive. It leaves that incomplete if a file has changed since the stamp.
func (p *packer) write(to io.Writer, advance func(int64)) error {
	if err := p.checkStamp(); err != nil {
		return err
	}
	buffered := bufio.NewWriterSize(to, 256<<10)
	w := archive.NewWriter(buffered)
	for _, e := range p.entries {
		if err := e.addTo(w); err != nil {
			return fmt.Errorf("pack %s: %w", e.Name, err)
		}
		advance(e.weight())
	}
	if err := p.checkStamp(); err != nil {
		return err
	}
	return errors.Join(w.Close(), buffered.Flush())
}

func (p *packer) checkStamp() error {
	text, _, err := stamp(p.entries)
	if err == nil && text != p.stamp {
		return fmt.Errorf("%s or a file next to it has changed during the deploy", p.entries[0].Name)
	}
	return err
}

// open implements [Part.Open].
func (p *packer) open() (io.ReadCloser, error) {
	if p.spool != "" {
		return os.Open(p.spool)
	}
	r, w := io.Pipe()
	reader := &packingReader{PipeReader: r}
	reader.work.Go(func() { w.CloseWithError(p.write(w, func(int64) {})) }) // closing r ends it
	return reader, nil
}

// packingReader reads an archive while it is being written.
type packingReader struct {
	*io.PipeReader
	work sync.WaitGroup
}

func (r *packingReader) Close() error {
	defer r.work.Wait()
	return r.PipeReader.Close()
}

// countingWriter also ends the packing of a huge file when ctx is done.
type countingWriter struct {
	ctx   context.Context
	to    io.Writer
	bytes uint64
}

func (w *countingWriter) Write(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	w.bytes += uint64(len(b))
	return w.to.Write(b)
}

// recordsDir returns the directory for the digests of parts, or "" if there is no build cache.
func recordsDir() string {
	root, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(root, "covey", "parts")
}

// pruneRecords deletes the digests that no deploy has used for cacheTTL.
func pruneRecords(dir string, now time.Time) {
	records, _ := os.ReadDir(dir) // pruning is best effort
	for _, record := range records {
		if info, err := record.Info(); err == nil && now.Sub(info.ModTime()) > cacheTTL {
			_ = os.Remove(filepath.Join(dir, record.Name()))
		}
	}
}

// remember writes a file of the build cache atomically. If that fails, the next deploy repeats the work.
func remember(path string, content []byte) {
	partial := path + "." + rand.Text()
	defer os.Remove(partial)
	if os.MkdirAll(filepath.Dir(path), 0o700) == nil && os.WriteFile(partial, content, 0o600) == nil {
		_ = os.Rename(partial, path)
	}
}
