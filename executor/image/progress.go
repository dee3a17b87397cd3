package image

import (
	"context"
	"io/fs"
	"path/filepath"
	"sync"
)

// Step is a kind of work that the store does for a caller.
type Step string

// The steps. Assembling joins directories that exist.
const (
	Fetching   Step = "fetching"
	Unpacking  Step = "unpacking"
	Compiling  Step = "compiling"
	Assembling Step = "assembling"
)

// Progress follows one caller's waits for a store, even if another caller has begun the work. Its
// zero value is ready, and it is safe for concurrent use.
type Progress struct {
	mu    sync.Mutex
	store *Store
	step  Step
	names map[Step][]string // of the layers that it has waited for
}

type progressKey struct{}

// WithProgress returns a context whose waits p follows.
func WithProgress(ctx context.Context, p *Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, p)
}

// follow tells the context's Progress, if any, that its caller waits for some layers.
func (s *Store) follow(ctx context.Context, step Step, names ...string) {
	p, ok := ctx.Value(progressKey{}).(*Progress)
	if !ok {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.names == nil {
		p.names = map[Step][]string{}
	}
	p.store = s
	p.step = step
	p.names[step] = append(p.names[step], names...)
}

// Measure returns the latest step, and the bytes and files that steps of its kind have written. It
// reads the directory that is being filled, at some microseconds for each file.
func (p *Progress) Measure() (step Step, bytes, files int64) {
	p.mu.Lock()
	s := p.store
	step = p.step
	names := p.names[step]
	p.mu.Unlock()
	if s == nil {
		return Fetching, 0, 0
	}
	for _, name := range names {
		moreBytes, moreFiles, complete := s.written(name)
		bytes += moreBytes
		files += moreFiles
		if complete {
			continue
		}
		if step == Unpacking && moreFiles == 0 {
			step = Fetching
		}
		break
	}
	return step, bytes, files
}

// written returns how much of a layer exists.
func (s *Store) written(name string) (bytes, files int64, complete bool) {
	s.mu.Lock()
	l := s.layers[name]
	var partial string
	if l != nil {
		partial = l.partial
	}
	s.mu.Unlock()
	if l == nil {
		return 0, 0, false
	}
	select {
	case <-l.ready:
		return l.Bytes, l.Entries, true
	default:
	}
	// The directory is changing, so what cannot be read does not count.
	_ = filepath.Walk(partial, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			bytes += info.Size()
			files++
		}
		return nil
	})
	return bytes, files, false
}
