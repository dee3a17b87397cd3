package maprun

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/covey-dev/covey/node/client"
)

// Each name in the destination belongs to one input, and an input has all of its files or none. If two inputs
// write one name, both fail, in whichever order they come. The journal keeps no such failure, so a resumed run decides again.

// claims says to which input each result of this run belongs.
type claims struct {
	// mu is held while a name is checked, claimed or removed, so that a saved result cannot vanish between its check and its claim.
	mu sync.Mutex
	// owners goes by a hash of the name. A nil owner is the input of that same name, which saves most of the memory.
	owners map[uint64]*owner
}

// owner is an input that has claimed names.
type owner struct {
	input string // see source.resultName
	names []string
	// failed means that it has no result any more. It keeps its names, so that a third input fails too.
	failed bool
}

// rival is another input that has claimed a name, or one with the same hash.
type rival struct {
	*owner
	contested string
}

// rivalsLocked returns the other inputs that have claimed one of the names, each with the first such name.
func (c *claims) rivalsLocked(input string, names []string) (rivals []rival) {
	seen := map[string]bool{input: true}
	for _, name := range names {
		key := shortHash([]byte(name))
		other, claimed := c.owners[key]
		if claimed && other == nil && name != input {
			other = &owner{input: name, names: []string{name}}
			c.owners[key] = other
		}
		if other == nil || seen[other.input] {
			continue
		}
		seen[other.input] = true
		rivals = append(rivals, rival{other, name})
	}
	return rivals
}

// takeLocked claims those of the names that are free.
func (c *claims) takeLocked(by *owner) {
	names := by.names
	if !by.failed && slices.Equal(names, []string{by.input}) {
		by = nil
	}
	if c.owners == nil {
		c.owners = map[uint64]*owner{}
	}
	for _, name := range names {
		key := shortHash([]byte(name))
		if _, claimed := c.owners[key]; !claimed {
			c.owners[key] = by
		}
	}
}

// isResultLocked reports whether the file of that name is a result of this run. A failed input's names have none.
func (c *claims) isResultLocked(name string) bool {
	by, claimed := c.owners[shortHash([]byte(name))]
	return claimed && (by == nil || !by.failed)
}

// keepSaved reports whether the destination has all files of a saved result, and then claims them.
func (m *Run) keepSaved(input string, saved *record, list *io.SectionReader) bool {
	files, ok := []file{{name: input, sum: saved.Sum}}, true
	if saved.Files {
		files, ok = decodeFiles(saved, list)
	}
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	if !ok || len(m.claims.rivalsLocked(input, namesOf(files))) > 0 {
		return false
	}
	if !saved.Files && m.stdout.isLog { // the run was killed while it withdrew such results
		return false
	}
	// Finish removes empty results, and writes them again if the run turns out to need them.
	absent := saved.Empty && m.stdout.applies && !m.to.holds(input, "")
	if !absent && slices.ContainsFunc(files, func(f file) bool { return !m.to.holds(f.name, f.sum) }) {
		return false
	}
	if !saved.Files {
		m.noteStdoutLocked(stdoutResult{input: input, key: saved.Key, empty: saved.Empty, absent: absent, outdated: saved.Version != m.opts.Version})
	}
	m.claims.takeLocked(&owner{input: input, names: namesOf(files)})
	return true
}

// Rejection is an input whose call has succeeded, but whose result the run cannot keep.
type Rejection struct {
	// Name and Number are those of [client.MapInput].
	Name   string
	Number uint32
	Err    error
}

// claimNames gives an input its names, and removes what it had in an earlier part of the run. If it cannot have them, it
// returns it as the last of the rejections.
func (m *Run) claimNames(ctx context.Context, r client.MapResult, names []string) (rejected []Rejection, _ error) {
	input := m.source.resultName(r.Name, r.Number)
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	if err := m.removeEarlierLocked(ctx, input, r.Call.Output != nil); err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(names, func(name string) bool { return !m.to.accepts(name) }); at >= 0 && r.Call.Output == nil {
		return []Rejection{{r.Name, r.Number, fmt.Errorf("its result cannot be saved as %q; give it another name", m.to.locate(names[at]))}}, nil
	}
	rivals := m.claims.rivalsLocked(input, names)
	var gone []string
	for _, rival := range rivals {
		if rival.failed {
			continue
		}
		rival.failed = true
		gone = append(gone, rival.names...)
		name, number := m.source.inputOf(rival.input)
		rejected = append(rejected, Rejection{name, number, m.collision(rival.contested, input)})
	}
	var refusal error
	if len(rivals) > 0 {
		refusal = m.collision(rivals[0].contested, rivals[0].input)
		if r.Call.Output != nil { // the cluster has written it
			gone = append(gone, input)
		}
	}
	for _, name := range gone {
		if err := m.to.remove(ctx, name); err != nil {
			return nil, err
		}
	}
	m.claims.takeLocked(&owner{input: input, names: names, failed: refusal != nil})
	if refusal != nil {
		rejected = append(rejected, Rejection{r.Name, r.Number, refusal})
	}
	return rejected, nil
}

func (m *Run) collision(name, other string) error {
	return fmt.Errorf("%s also writes %q, so neither has a result; make each result's name from its input's", Label(m.source.locate(m.source.inputOf(other))), name)
}

// Label names an input in a message, given the results of [Run.Locate].
func Label(file string, line uint32) string {
	switch {
	case line == 0:
		return file
	case file == "":
		return fmt.Sprint("line ", line)
	}
	return fmt.Sprintf("line %d of %s", line, file)
}

// removeEarlier removes the files that an input had in an earlier part of the run, unless another input has them now.
func (m *Run) removeEarlier(ctx context.Context, input string) error {
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	return m.removeEarlierLocked(ctx, input, false)
}

// removeEarlierLocked keeps the result of the input's own name if that is new.
func (m *Run) removeEarlierLocked(ctx context.Context, input string, isNew bool) error {
	if m.earlier == nil {
		return nil
	}
	earlier, _ := decodeFiles(m.journal.find(intentKey(input)))
	for _, name := range append(namesOf(earlier), input) {
		current := m.claims.isResultLocked(name) || isNew && name == input
		if current || !m.to.holds(name, "") {
			continue
		}
		if err := m.to.remove(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// intentKey is the key of the record that lists the files which an input is about to get, whatever its content.
func intentKey(input string) []byte { return recordKey(input, [sha256.Size]byte{}) }

// saveFiles stores the files of a result. The journal gets their names first, so that a resumed run can remove a part of them.
func (m *Run) saveFiles(ctx context.Context, input string, files []file, outcome record) error {
	list := func(r record) error {
		if m.journal == nil {
			return nil
		}
		text := encodeFiles(files)
		r.Files = true
		r.Sum = sumOf(bytes.NewReader(text))
		r.Bytes = int64(len(text))
		if err := m.journal.append(r, bytes.NewReader(text)); err != nil {
			return err
		}
		return m.journal.flush()
	}
	if err := list(record{Key: intentKey(input)}); err != nil {
		return err
	}
	if err := m.to.saveFiles(ctx, files); err != nil {
		return err
	}
	return list(outcome)
}
