package image

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// maxLayers is Docker's limit too. This many names fit in the options of mount(2).
	maxLayers = 127
	// maxUnpacking bounds the layers that are unpacked at once, and so the memory for it.
	maxUnpacking = 2
	// fillTimeout bounds filling a directory by a recipe, and merging an image.
	fillTimeout = 30 * time.Minute
)

// Config configures a [Store].
type Config struct {
	// Dir holds the unpacked layers. The store deletes anything else in it.
	Dir string
	// Public lets other users reach the directories, for instances that cannot have them mounted.
	Public bool
	// Blob opens a config or a layer, fetching it if necessary. The store closes the file.
	Blob   func(ctx context.Context, digest string) (*os.File, error)
	Logger zerolog.Logger
}

// Store is a cache of unpacked images and code. It is safe for concurrent use.
type Store struct {
	cfg        Config
	privileged bool   // whether the daemon is root
	boot       string // see bootStamp
	limits     limits
	free       func() (bytes, inodes int64)
	lock       *os.File // held until Close by a store from OpenCache

	ctx       context.Context // ends with Close, and all work with it
	cancel    context.CancelCauseFunc
	work      sync.WaitGroup
	unpacking chan struct{} // a semaphore
	released  chan struct{} // wakes collect

	mu     sync.Mutex
	images map[string]*entry        // by the digests of config and layers, or by the name of a Dir
	layers map[string]*layer        // by name
	clock  uint64                   // orders uses
	turns  map[string]chan struct{} // by app; closed when its current unpacking ends
}

// entry is an image or a [Dir] that is unpacked, being unpacked, or known to be invalid.
type entry struct {
	names []string      // of its layers, lowest first
	ready chan struct{} // closed when image and err are set
	image Image
	err   error

	// Guarded by Store.mu. The layers stay while refs is positive.
	refs int
	used uint64
}

// layer is a directory of the store. The file NAME.json holds its exported fields.
type layer struct {
	Boot    string
	App     string // the first to need it
	DiffID  string // the digest of the uncompressed archive
	Bytes   int64
	Entries int64
	Inodes  int64 // Entries without the hard links to other layers
	Opaque  bool  // whether it hides all lower layers; overlayfs ignores that mark on a root
	Height  int   // of a Dir, greater than that of those it was made from; 0 for images

	ready chan struct{} // closed when the fields above and err are set
	err   error
	used  uint64 // guarded by Store.mu
	// partial is the directory that is being filled. It is guarded by Store.mu.
	partial string
}

func (l *layer) space() Space { return Space{Bytes: l.Bytes, Inodes: l.Inodes} }

// Open returns a store with the complete layers that cfg.Dir holds from this boot of the
// machine. It deletes the rest in the background. The caller must close the store.
func Open(cfg Config) (*Store, error) { return open(cfg, "") }

// open also deletes the layers that were made with another program.
func open(cfg Config, program string) (s *Store, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("open image store: %w", err)
		}
	}()
	if cfg.Dir == "" || cfg.Blob == nil {
		return nil, errors.New("Config.Dir and Config.Blob are required")
	}
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return nil, err
	}
	mode := os.FileMode(0o700)
	limits := defaultLimits()
	if cfg.Public {
		mode = 0o711
		limits.unusedBytes = 2 << 30 // such a directory may be in memory
	}
	if err := errors.Join(os.MkdirAll(cfg.Dir, mode), os.Chmod(cfg.Dir, mode)); err != nil {
		return nil, err
	}
	files, err := os.ReadDir(cfg.Dir)
	if err != nil {
		return nil, err
	}
	s = &Store{
		cfg: cfg, privileged: os.Geteuid() == 0, boot: bootStamp(cfg.Dir) + program,
		limits: limits, free: func() (int64, int64) { return diskFree(cfg.Dir) },
		unpacking: make(chan struct{}, maxUnpacking), released: make(chan struct{}, 1),
		images: map[string]*entry{}, layers: map[string]*layer{}, turns: map[string]chan struct{}{},
	}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	var trash []string
	for _, f := range files { // sorted, so a layer comes before its record
		l := &layer{ready: make(chan struct{})}
		record, _ := os.ReadFile(s.path(f.Name() + ".json")) // an unreadable record does not parse
		if f.IsDir() && json.Unmarshal(record, l) == nil && l.Boot == s.boot {
			close(l.ready)
			s.layers[f.Name()] = l
		} else if s.layers[strings.TrimSuffix(f.Name(), ".json")] == nil {
			trash = append(trash, s.discard(f.Name()))
		}
	}
	s.work.Go(func() { s.remove(trash...) })
	return s, nil
}

// bootStamp changes whenever the layers in dir may be unfit for use: after a restart of the
// machine, under another user, and in a copy, which may have lost owners and opaque marks.
func bootStamp(dir string) string {
	var st syscall.Stat_t
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || syscall.Stat(dir, &st) != nil {
		return rand.Text()
	}
	return fmt.Sprintf("%s/%d/%d/%d", bytes.TrimSpace(id), os.Geteuid(), st.Dev, st.Ino)
}

// Close stops all unpacking and waits for it. Complete layers stay on disk.
func (s *Store) Close() {
	s.mu.Lock() // Acquire starts no work after this
	s.cancel(errClosed)
	isCache := s.lock != nil
	s.mu.Unlock()
	s.work.Wait()
	if isCache {
		s.closeCache()
	}
}

// Dir returns the absolute path of the directory that holds the layers.
func (s *Store) Dir() string { return s.cfg.Dir }

func (s *Store) path(name string) string { return filepath.Join(s.cfg.Dir, name) }

// Acquire returns an app's image, given the digests of its OCI config and of its layers, lowest
// first. The caller must release it. If the image is unpacked already, Acquire does no I/O.
// Concurrent callers share one unpacking, which continues if they cancel. The error wraps
// [ErrInvalid] if the image is at fault.
func (s *Store) Acquire(ctx context.Context, app, config string, layers []string) (*Image, error) {
	return s.acquire(ctx, app, config, layers, nil)
}

// acquire merges the image, unless finish is nil.
func (s *Store) acquire(ctx context.Context, app, config string, layers []string, finish Finisher) (*Image, error) {
	if len(layers) > maxLayers {
		return nil, fmt.Errorf("%w: it has %d layers, and the limit is %d; merge some build steps", ErrInvalid, len(layers), maxLayers)
	}
	stacked := layers
	if finish != nil {
		stacked = append(slices.Clip(layers), "merged "+config)
	}
	layers = slices.Clone(layers)
	names := layerNames(stacked)
	s.follow(ctx, Unpacking, names...)
	e, err := s.share(ctx, config+" "+strings.Join(stacked, " "), names, func(e *entry) (err error) {
		e.image, err = s.fill(app, config, layers, e.names)
		if err == nil && finish != nil {
			err = s.merge(&e.image, e.names[len(layers)], finish)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	img := e.image
	img.release = sync.OnceFunc(func() { s.release(e) })
	return &img, nil
}

// share waits for an entry, which the caller must release. If it is new, fill runs in the background.
func (s *Store) share(ctx context.Context, key string, names []string, fill func(*entry) error) (*entry, error) {
	s.mu.Lock()
	if s.ctx.Err() != nil {
		s.mu.Unlock()
		return nil, errClosed
	}
	e := s.images[key]
	if e == nil {
		// The unpacking holds its own reference, because callers may cancel.
		e = &entry{names: names, ready: make(chan struct{}), refs: 1}
		s.images[key] = e
		s.work.Go(func() {
			e.err = fill(e)
			if e.err != nil && !errors.Is(e.err, ErrInvalid) { // remembering a bomb saves unpacking it again
				s.mu.Lock()
				delete(s.images, key)
				s.mu.Unlock()
			}
			s.release(e)
			close(e.ready)
		})
	}
	e.refs++
	s.mu.Unlock()
	select {
	case <-e.ready:
	case <-ctx.Done():
		s.release(e)
		return nil, fmt.Errorf("wait for the code to be unpacked: %w", context.Cause(ctx))
	}
	if e.err != nil {
		s.release(e)
		return nil, e.err
	}
	return e, nil
}

// layerNames returns the directory names for a stack of blobs: 100 bits of a hash of each
// blob's digest and the digests below it.
func layerNames(digests []string) []string {
	names := make([]string, len(digests))
	h := sha256.New()
	for i, digest := range digests {
		fmt.Fprintf(h, "%q", digest)
		names[i] = strings.ToLower(base32.StdEncoding.EncodeToString(h.Sum(nil))[:20])
	}
	return names
}

// fill reads an image's config and unpacks the layers that are missing. It has no timeout, because
// an image can have gigabytes, and the blob store ends a fetch that stands still.
func (s *Store) fill(app, config string, digests, names []string) (Image, error) {
	img, diffIDs, err := s.readConfig(s.ctx, config)
	if err != nil {
		return Image{}, err
	}
	if len(diffIDs) != len(digests) {
		return Image{}, fmt.Errorf("%w: it has %d layers, but its config lists %d", ErrInvalid, len(digests), len(diffIDs))
	}
	var below stack
	for i, digest := range digests {
		l, err := s.layer(app, names[i], func(l *layer) error { return s.unpack(s.ctx, l, names[i], digest, below) })
		if err == nil && l.DiffID != diffIDs[i] {
			err = fmt.Errorf("%w: the layer's content has the digest %s, but the config expects %.80q", ErrInvalid, l.DiffID, diffIDs[i])
		}
		if err != nil {
			return Image{}, fmt.Errorf("unpack layer %d of %d (%s): %w", i+1, len(digests), digest, err)
		}
		if l.Opaque {
			below.dirs = nil
		}
		below = stack{append([]string{names[i]}, below.dirs...), below.bytes + l.Bytes, below.entries + l.Entries}
	}
	img.Dirs = slices.Clip(below.dirs)
	return img, nil
}

// layer returns the named layer. It calls create, unless another image has or does.
func (s *Store) layer(app, name string, create func(*layer) error) (*layer, error) {
	s.mu.Lock()
	l, found := s.layers[name]
	if !found {
		l = &layer{Boot: s.boot, App: app, ready: make(chan struct{})}
		s.layers[name] = l
	}
	s.mu.Unlock()
	if !found {
		if l.err = create(l); l.err != nil {
			s.mu.Lock()
			delete(s.layers, name)
			s.mu.Unlock()
		}
		close(l.ready)
	}
	<-l.ready // the other image's context also ends with Close
	return l, l.err
}

// unpack extracts a blob, when it is the turn of the layer's app.
func (s *Store) unpack(ctx context.Context, l *layer, name, digest string, below stack) error {
	blob, err := s.cfg.Blob(ctx, digest)
	if err != nil {
		return err
	}
	defer blob.Close() // read only
	endTurn, err := s.awaitTurn(ctx, l.App)
	if err != nil {
		return err
	}
	defer endTurn()
	select {
	case s.unpacking <- struct{}{}:
		defer func() { <-s.unpacking }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return s.create(l, name, func(dir string) error {
		u := &unpacker{store: s, dir: dir, below: below, layer: l}
		return u.unpack(ctx, blob, digest)
	})
}

// create makes a layer's directory, which gets its name only when it is complete.
func (s *Store) create(l *layer, name string, fill func(dir string) error) error {
	start := time.Now()
	partial, err := os.MkdirTemp(s.cfg.Dir, "partial-")
	if err != nil {
		return err
	}
	defer s.remove(partial)
	s.mu.Lock()
	l.partial = partial
	s.mu.Unlock()
	if err := fill(partial); err != nil {
		return err
	}
	record, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := filetree.Remove(s.path(name)); err != nil { // the record must not vouch for the rest of a failed eviction
		return err
	}
	if err := os.WriteFile(s.path(name+".json"), record, 0o600); err != nil {
		return err
	}
	s.cfg.Logger.Debug().Str("layer", name).Int64("bytes", l.Bytes).Int64("took_ms", time.Since(start).Milliseconds()).Msg("layer unpacked")
	return os.Rename(partial, s.path(name))
}

// awaitTurn lets an app unpack one layer at a time, so that it cannot occupy all slots.
func (s *Store) awaitTurn(ctx context.Context, app string) (end func(), _ error) {
	mine := make(chan struct{})
	for {
		s.mu.Lock()
		current := s.turns[app]
		if current == nil {
			s.turns[app] = mine
			s.mu.Unlock()
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.turns, app)
				close(mine)
			}, nil
		}
		s.mu.Unlock()
		select {
		case <-current:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// release drops a reference to e.
func (s *Store) release(e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.refs--
	if e.refs > 0 {
		return
	}
	s.touchLocked(e)
	wake.Up(s.released)
}

// touchLocked makes e the most recently used entry.
func (s *Store) touchLocked(e *entry) {
	// Upper layers count as older, so that they are evicted before the layers they need.
	for _, name := range slices.Backward(e.names) {
		if l := s.layers[name]; l != nil {
			s.clock++
			l.used = s.clock
		}
	}
	s.clock++
	e.used = s.clock
}
