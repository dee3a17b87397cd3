package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxPrintedJournal limits the copies of printed results, which exist only for --resume and --retry.
const maxPrintedJournal = 1 << 30

// mapDestination is the --out-dir of `covey map`. Its methods name a result by its path below that.
type mapDestination interface {
	// locate returns the path or the object that is an input's result.
	locate(name string) string
	// prepare directs an input's result there, or fails an input whose result cannot have that name.
	prepare(name string, in *client.MapInput)
	// holds reports whether a result is there, and has the sum that save has returned.
	holds(name, sum string) bool
	save(name string, r client.MapResult) (sum string, _ error)
	// remove deletes a result if there is one.
	remove(ctx context.Context, name string) error
	// each visits the names of all results.
	each(ctx context.Context, visit func(name string)) error
	// sync makes the saved results durable. It may run beside the other methods.
	sync() error
}

// mapStore is what a run has saved: its journal, and its results if it has an --out-dir.
type mapStore struct {
	source *mapSource
	opts   *client.MapOptions
	say    func(format string, args ...any)
	// journal is nil if the user has no cache, and to if the results are printed.
	journal *mapJournal
	to      mapDestination
	// earlier is nil if the run begins without results.
	earlier *mapOrigin
	// wanted has a hash of the name of each input's result. The goroutine that reads the inputs owns it until they end.
	wanted []uint64
	// full is set once the journal takes no more printed results.
	full bool
}

// openMapStore opens and locks what a run saves to. It refuses a destination with results that the run cannot continue.
func (s *session) openMapStore(ctx context.Context, c *client.Client, source *mapSource, opts *client.MapOptions, cluster string) (*mapStore, error) {
	m := &mapStore{source: source, opts: opts, say: s.say}
	var hasResults bool
	var err error
	switch {
	case source.outDir == "":
		err = m.useCache(s, cluster, opts.Call.App, opts.Call.Function, opts.Call.Qualifier, opts.Run)
	case source.outPrefix != nil:
		bucket, failure := openMapBucket(ctx, c, *source.outPrefix)
		if failure != nil {
			return nil, failure
		}
		m.to = bucket
		hasResults = len(bucket.objects) > 0
		err = m.useCache(s, cluster, opts.Call.App, bucket.locate(""))
	default:
		folder := &mapFolder{dir: source.outDir}
		m.to = folder
		m.journal, hasResults, err = folder.open()
	}
	if errors.Is(err, errJournalLocked) {
		return nil, usagef("another covey map is writing to %s; wait for it to end", m.name())
	}
	if err != nil {
		return nil, err
	}
	if m.journal != nil {
		m.earlier = m.journal.origin
	}
	if err := m.checkEarlier(hasResults); err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

func (m *mapStore) useCache(s *session, identity ...string) (err error) {
	m.journal, err = s.openCachedJournal(identity...)
	if err != nil && !errors.Is(err, errJournalLocked) {
		m.say("this run keeps no record of its results, so they count towards the app's storage for a day: %v", err)
		return nil
	}
	return err
}

func (m *mapStore) close() {
	if m.journal != nil {
		m.journal.close()
	}
}

func (m *mapStore) name() string {
	if m.to == nil {
		return "the run " + m.opts.Run
	}
	return m.source.outDir
}

func (m *mapStore) origin() mapOrigin {
	call := m.opts.Call
	return mapOrigin{Run: m.opts.Run, Function: call.App + "/" + call.Function, Qualifier: call.Qualifier, Inputs: m.source.description()}
}

// checkEarlier decides whether the run continues the journal.
func (m *mapStore) checkEarlier(hasResults bool) error {
	dir, origin := m.name(), m.origin()
	if m.to == nil {
		if m.opts.Retry && m.earlier == nil {
			return usagef("this computer has no record of a run %s of %s; check the name, or use --resume to call the function for all inputs", origin.Run, origin.Function)
		}
		if m.opts.Resume && m.earlier == nil {
			m.say("starting the run %s, of which this computer has no record", origin.Run)
		}
		return nil
	}
	if !hasResults { // at most it has failures, which matter only to the same run
		sameName := m.earlier != nil && m.earlier.Run == origin.Run
		same := sameName && m.earlier.Function == origin.Function && m.earlier.Inputs == origin.Inputs
		if !same && m.journal != nil {
			m.journal.forget()
			m.earlier = nil
		}
		return nil
	}
	switch {
	case m.earlier == nil:
		return usagef("%s is not empty, and no record says which function and inputs its contents belong to; choose another --out-dir", dir)
	case !m.opts.Resume:
		return usagef("%s is not empty; choose another --out-dir, or add --resume %s to make only the missing results", dir, m.earlier.Run)
	case m.earlier.Function != origin.Function:
		return usagef("%s has the results of the function %s; choose another --out-dir", dir, m.earlier.Function)
	case m.earlier.Inputs != origin.Inputs:
		return usagef("%s has the results of %s, but these inputs are %s; name the same inputs, or choose another --out-dir", dir, m.earlier.Inputs, origin.Inputs)
	}
	return nil
}

// version returns the version on which this run must go on, or 0.
func (m *mapStore) version() uint64 {
	sameRun := m.earlier != nil && m.earlier.Run == m.opts.Run && m.earlier.Qualifier == m.opts.Call.Qualifier
	if !sameRun || m.opts.Retry {
		return 0
	}
	return m.earlier.Version
}

// claim records the version of the coming results. Only a retry may add them to those of another version.
func (m *mapStore) claim(v *wire.ResolvedVersion) error {
	origin := m.origin()
	switch {
	case m.earlier == nil, m.opts.Retry:
	case m.earlier.Version != v.Number:
		return usagef("%s has the results of version %d, but this run would call version %d; choose another --out-dir, name %s:%[2]d, or keep those results with --retry %[5]s",
			m.name(), m.earlier.Version, v.Number, origin.Function, m.earlier.Run)
	case !m.earlier.Created.Equal(v.Created):
		return usagef("%s has the results of another cluster's %s; choose another --out-dir", m.name(), origin.Function)
	}
	m.opts.Version = v.Number
	if m.journal == nil {
		return nil
	}
	origin.Version = v.Number
	origin.Created = v.Created
	m.opts.TempDir = m.journal.partialDir()
	m.opts.Sync = m.sync
	return m.journal.begin(origin)
}

// mayStopEarly reports whether the run should stop if its first inputs fail. A user who resumes after that wants it to go on.
func (m *mapStore) mayStopEarly() bool {
	if !m.opts.Resume || m.opts.Retry {
		return true
	}
	return m.journal != nil && !m.journal.hasFailures
}

// prepare notes that the run has an input, and marks it if its outcome is saved.
func (m *mapStore) prepare(in *client.MapInput) {
	name := m.source.resultName(in.Name, in.Number)
	if m.to != nil {
		m.to.prepare(name, in)
	}
	if m.earlier == nil {
		return
	}
	if m.to != nil {
		m.wanted = append(m.wanted, shortHash([]byte(name)))
	}
	if in.Err != nil {
		return
	}
	switch record, result := m.journal.find(m.key(in.Name, in.Number, m.opts.Digest(*in))); {
	case record == nil:
	case record.Error != "":
		if !m.opts.Retry {
			in.Saved = true
			in.Err = errors.New(record.Error)
		}
	case m.to != nil:
		in.Saved = m.to.holds(name, record.Sum)
	default:
		in.Saved = sumOf(result) == record.Sum
	}
}

func (m *mapStore) key(name string, number uint32, digest [sha256.Size]byte) []byte {
	return recordKey(m.source.resultName(name, number), digest)
}

// sumOf returns the SHA-256 of what r has, or "".
func sumOf(r io.Reader) string {
	hash := sha256.New()
	if _, err := io.Copy(hash, r); err != nil {
		return ""
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// load returns the outcome of a saved input, and its result if that was printed.
func (m *mapStore) load(r client.MapResult) (mapOutcome, *io.SectionReader, error) {
	record, result := m.journal.find(m.key(r.Name, r.Number, r.Digest))
	if record == nil {
		return mapOutcome{}, nil, fmt.Errorf("%s has changed during the run", m.journal.file.Name())
	}
	return record.mapOutcome, result, nil
}

// save stores an outcome, and returns where its result is, if the run has a destination.
func (m *mapStore) save(ctx context.Context, r client.MapResult, outcome mapOutcome, result *io.SectionReader) (output string, err error) {
	record := mapRecord{Key: m.key(r.Name, r.Number, r.Digest), mapOutcome: outcome}
	name := m.source.resultName(r.Name, r.Number)
	var follows io.Reader
	switch {
	case m.to != nil && r.Err != nil:
		err = m.to.remove(ctx, name) // it is the result of what the input was earlier
	case m.to != nil:
		output = m.to.locate(name)
		record.Sum, err = m.to.save(name, r)
	case r.Err == nil:
		record.Sum = fmt.Sprintf("%x", r.SHA256)
		record.Bytes = result.Size()
		follows = io.NewSectionReader(result, 0, result.Size())
	}
	cancelled := r.Call != nil && r.Call.Status == wire.InvocationCancelled // a resumed run repeats it
	if err != nil || m.journal == nil || cancelled {
		return output, err
	}
	if follows != nil && m.journal.length()+record.Bytes > maxPrintedJournal {
		if !m.full {
			m.say("the results exceed %s, so --resume and --retry would compute the later ones again; with --out-dir they would not", size(maxPrintedJournal))
		}
		m.full = true
		return "", nil
	}
	return output, m.journal.append(record, follows)
}

func (m *mapStore) sync() error {
	if m.to != nil {
		if err := m.to.sync(); err != nil {
			return err
		}
	}
	return m.journal.sync()
}

// checkLeftovers fails if, after a complete run, the destination has results that belong to none of its inputs.
func (m *mapStore) checkLeftovers(ctx context.Context) error {
	if m.to == nil || m.earlier == nil {
		return nil
	}
	slices.Sort(m.wanted)
	const maxNamed = 10
	var named []string
	count := 0
	err := m.to.each(ctx, func(name string) {
		if _, wanted := slices.BinarySearch(m.wanted, shortHash([]byte(name))); !wanted {
			count++
			named = append(named, m.to.locate(name))[:min(count, maxNamed)]
		}
	})
	if err != nil || count == 0 {
		return err
	}
	return usagef("%s also has results that belong to none of these inputs (%d, beginning with %q); delete them, or choose another --out-dir", m.name(), count, named)
}
