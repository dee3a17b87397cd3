package builder

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Shared lets the functions of one deploy do their common work once, such as packing a folder or compiling a Go module.
// A function's [Code] may then use another one's files, so the caller must close them, and delete their directories, together.
// It is safe for concurrent use.
type Shared struct {
	sources []*Source

	mu      sync.Mutex
	results map[[sha256.Size]byte]func() (any, error)
}

// NewShared returns the Shared for a deploy of these functions.
func NewShared(sources []*Source) *Shared { return &Shared{sources: sources} }

// once returns the result of do, which only the first caller with these inputs runs. They must cover all that the result depends on,
// besides the project's files, and must hold no pointers. The result must not be changed. With a nil s, nothing is shared.
func once[T any](s *Shared, do func() (T, error), inputs ...any) (T, error) {
	if s == nil {
		return do()
	}
	key := sha256.Sum256(fmt.Appendf(nil, "%#v", inputs))
	s.mu.Lock()
	result := s.results[key]
	if result == nil {
		result = sync.OnceValues(func() (any, error) { return do() })
		if s.results == nil {
			s.results = map[[sha256.Size]byte]func() (any, error){}
		}
		s.results[key] = result
	}
	s.mu.Unlock()
	value, err := result()
	return value.(T), err
}

// forget drops the results, because a tool has changed the project's files.
func (s *Shared) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.results = nil
}

// share prepares the options for one function's build. Once a tool may have written into the project, the function shares no
// more, and done makes the others look at the files again.
func (o *Options) share() (done func()) {
	common, onWrite := o.Shared, o.OnWrite
	current := common
	if common == nil {
		current = new(Shared)
	}
	o.current = &current
	o.OnWrite = func() {
		current = new(Shared)
		if onWrite != nil {
			onWrite()
		}
	}
	return func() {
		if common != nil && current != common {
			common.forget()
		}
	}
}

// shared returns where the build finds earlier results. It is nil outside [Source.Make].
func (o Options) shared() *Shared {
	if o.current == nil {
		return nil
	}
	return *o.current
}

// listDigest stands for the target's folder and the list of its files among the inputs of [once].
func (t *target) listDigest() string {
	h := sha256.New()
	fmt.Fprintf(h, "%q %d %q\n", t.path, t.kind, t.into)
	for _, f := range t.names {
		fmt.Fprintf(h, "%s\x00%s\x00%t %d\n", f.Name, f.Link, f.Exec, f.Size)
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// generatedDigest is the same for the names and the content of the generated files.
func (t *target) generatedDigest() string {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(t.generated)) {
		fmt.Fprintf(h, "%q %d\n", name, len(t.generated[name]))
		h.Write(t.generated[name])
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}
