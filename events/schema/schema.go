// Package schema validates events against a JSON Schema before a function is invoked.
// It supports drafts 4 to 2020-12, without $dynamicRef, and asserts formats.
//
// Schemas must be self-contained, because nodes never fetch a $ref. Neither events nor schemas
// are trusted, since validation runs inside the daemon. It therefore has limits on its steps
// and its memory, takes that memory from the caller's budget, and stops with its context.
// Duplicate names in an object are rejected, since the function might read a different value
// from the one validated. See node/api/DESIGN.md.
package schema

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"unicode/utf8"

	"github.com/covey-dev/covey/internal/budget"
)

// Size limits in bytes.
const (
	MaxSchema = 64 << 10
	MaxEvent  = 6 << 20
	// maxCached limits the memory of a Validator's compiled schemas.
	maxCached = 32 << 20
)

// ErrUnusable means that this node cannot compile a stored schema, perhaps because a newer
// release accepted it. The event is not at fault.
var ErrUnusable = errors.New("this node cannot use the schema")

// Check returns why a schema cannot be used, or nil.
func Check(text string) error {
	_, err := compile(text, false)
	return err
}

// Validator compiles schemas on first use, and keeps as many as fit into its memory. The zero
// value is ready. It is safe for concurrent use.
type Validator struct {
	once sync.Once
	// compiling admits one compilation, and turns the long validations of all schemas.
	compiling, turns chan struct{}
	schemas          sync.Map // text → *compiled; only the holder of compiling writes
	cached           int64    // their memory; guarded by compiling
}

// newTurns returns a semaphore that leaves half of the processors to the rest of the daemon.
func newTurns() chan struct{} { return make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)) }

func acquire(ctx context.Context, semaphore chan struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Validate checks one event. If the event is at fault, the error is an *Error. Otherwise it
// wraps ErrUnusable, budget.ErrExhausted or the context's error.
func (v *Validator) Validate(ctx context.Context, text string, event []byte) (err error) {
	s, err := v.schema(ctx, text)
	if err != nil {
		return err
	}
	r := newRun(ctx, len(event))
	r.hold = budget.From(ctx)
	r.turns = [2]chan struct{}{s.turns, v.turns}
	r.pause = freeSteps
	defer r.end(&err)
	r.widest = s.widest
	r.tracking = s.unevaluated
	doc, err := r.decode(event, MaxEvent)
	if err != nil {
		if refused, ok := errors.AsType[*Error](err); ok {
			return refused
		}
		return refuse("%v", err)
	}
	if !utf8.Valid(event) { // decoders repair it in different ways
		return refuse("is not valid UTF-8")
	}
	valid := (&instance{run: r, value: doc}).satisfies(s.root)
	if valid && r.caseMatters {
		// Go's and ASP.NET's decoders read "AMOUNT" as "amount", so the event must be valid that way too.
		r.ignoresCase = true
		valid = (&instance{run: r, value: doc}).satisfies(s.root)
	}
	if !valid {
		return explain(r.failures)
	}
	return nil
}

// schema returns the compiled form of text.
func (v *Validator) schema(ctx context.Context, text string) (*compiled, error) {
	v.once.Do(func() {
		v.compiling = make(chan struct{}, 1)
		v.turns = newTurns()
	})
	if s, ok := v.schemas.Load(text); ok {
		return s.(*compiled), nil
	}
	if err := acquire(ctx, v.compiling); err != nil {
		return nil, err
	}
	defer func() { <-v.compiling }()
	if s, ok := v.schemas.Load(text); ok {
		return s.(*compiled), nil
	}
	s, err := compile(text, true)
	if err != nil {
		return nil, fmt.Errorf("%w: %s", ErrUnusable, err.Error()) // an *Error would blame the event
	}
	// The largest go first, so that one app's huge schemas do not displace the others' small ones.
	for v.cached += s.memory; v.cached > max(maxCached, s.memory); {
		var key any
		var largest int64
		for text, other := range v.schemas.Range {
			if memory := other.(*compiled).memory; memory > largest {
				key = text
				largest = memory
			}
		}
		v.schemas.Delete(key)
		v.cached -= largest
	}
	v.schemas.Store(text, s)
	return s, nil
}
