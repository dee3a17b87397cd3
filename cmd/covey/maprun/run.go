package maprun

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
)

// maxPrintedJournal limits the copies of printed results, which exist only for --resume and --retry.
const maxPrintedJournal = 1 << 30

// destination is the --out-dir of `covey map`. Its methods name a result by its path below that.
type destination interface {
	// locate returns the path or the object that is an input's result.
	locate(name string) string
	// prepare directs an input's result there, or fails an input whose result cannot have that name.
	prepare(name string, in *client.MapInput)
	// accepts reports whether a result can have that name now.
	accepts(name string) bool
	// holds reports whether a result of an earlier part of the run is there, and has the sum that was saved. An empty sum means any.
	holds(name, sum string) bool
	save(name string, r client.MapResult) (sum string, _ error)
	// saveFiles stores named files, and sets their sums. Each appears whole or not at all.
	saveFiles(ctx context.Context, files []file) error
	// head returns the first bytes of a result, or none if the user has removed it.
	head(ctx context.Context, name string, limit int64) ([]byte, error)
	// remove deletes a result if there is one.
	remove(ctx context.Context, name string) error
	// each visits the names of all results.
	each(ctx context.Context, visit func(name string)) error
	// sync makes the saved results durable. It may run beside the other methods.
	sync() error
}

// Config says where a run's inputs are, and where its results go.
type Config struct {
	// The inputs are Objects if that is set, or else the files at and below Paths. They are the lines of Stdin if
	// there is no path or only "-", and those of the paths if all end in .jsonl or .ndjson.
	Objects *Prefix
	Paths   []string
	Stdin   io.Reader
	// Lines means that each line of Stdin, or of the paths, is an input of plain text.
	Lines bool
	// ContentType is that of every input, or "" to go by each one's name.
	ContentType string
	// Batch is [client.MapOptions.Batch].
	Batch int

	// OutDir is the folder for the results, or "" if the caller prints them. If it names a bucket, OutPrefix is set too,
	// with a key that is empty or ends in a slash.
	OutDir    string
	OutPrefix *Prefix
	// CacheDir is the user's cache, or "". It has the journal, unless a folder does.
	CacheDir string
	// Say prints a note for the user.
	Say func(format string, args ...any)
}

// Run is one command's part of a map. Call Begin, give Inputs to [client.Client.Map], pass each result to Record,
// and then call Finish, CheckLeftovers and Close. Only Total and Locate are safe for concurrent use.
type Run struct {
	source *source
	opts   *client.MapOptions
	// journal is nil if the user has no cache, and to if the results are printed.
	journal *journal
	to      destination
	// earlier is nil if the run begins without results.
	earlier *origin
	claims  claims
	// rejected counts the inputs that the run has failed after their calls had succeeded.
	rejected int
	stdout   stdoutChoice
	// full is set once the journal takes no more printed results.
	full bool
}

// Open checks the paths of the inputs, without the cluster.
func Open(cfg Config) (*Run, error) {
	source, err := openSource(&cfg)
	if err != nil {
		return nil, err
	}
	return &Run{source: source}, nil
}

// Close unlocks the journal.
func (m *Run) Close() {
	if m.journal != nil {
		m.journal.close()
	}
}

// Begin counts the inputs, and opens and locks what the run saves to. It refuses a destination with results that the
// run cannot continue. It keeps opts, and sets its Version, TempDir and Sync.
func (m *Run) Begin(ctx context.Context, c *client.Client, opts *client.MapOptions) error {
	m.opts = opts
	v, err := c.MapVersion(ctx, *opts)
	if err != nil {
		return err
	}
	if err := m.source.count(ctx, c); err != nil {
		return err
	}
	if err := m.openStore(ctx, c, v.Cluster); err != nil {
		return err
	}
	opts.Version = m.version()
	if now := v.Number; opts.Version != 0 && opts.Version != now {
		v, err = c.MapVersion(ctx, *opts)
		if errors.Is(err, client.ErrNotFound) {
			return fmt.Errorf("%w; %s", err, VersionGone(opts))
		}
		if err != nil {
			return err
		}
		m.source.Say("this run stays on version %d; to go on with version %d, use --retry %s", v.Number, now, opts.Run)
	}
	if v.Durable {
		return project.Inputf("it is a durable function, which covey map cannot call; start its executions with covey invoke --async")
	}
	m.source.maxPayload = v.MaxPayload
	m.stdout.applies = v.Program && m.to != nil && m.source.Batch == 0
	m.stdout.isLog = m.stdout.applies && m.earlier != nil && m.journal.hasFiles
	return m.claim(v)
}

// VersionGone says how to go on with a run whose version has been deleted.
func VersionGone(opts *client.MapOptions) string {
	return fmt.Sprintf("the run cannot go on without version %d; to go on with the current one, use --retry %s", opts.Version, opts.Run)
}

// Inputs reads the inputs on a goroutine of its own, until they or ctx end. Call it once.
func (m *Run) Inputs(ctx context.Context) <-chan client.MapInput {
	return m.source.stream(ctx, m.prepare)
}

// InputErr returns why the inputs have ended early, or nil. Call it only after their channel is closed.
func (m *Run) InputErr() error { return m.source.err }

// Total returns the number of inputs, or 0 while that is unknown.
func (m *Run) Total() int { return int(m.source.total.Load()) }

// Locate returns what the user calls an input. For a line of one of several files, that is the file and its line there.
func (m *Run) Locate(name string, number uint32) (file string, line uint32) {
	return m.source.locate(name, number)
}

// openStore opens the journal and the destination.
func (m *Run) openStore(ctx context.Context, c *client.Client, cluster string) (err error) {
	call := m.opts.Call
	var hasResults bool
	switch {
	case m.source.OutDir == "":
		err = m.useCache(cluster, call.App, call.Function, call.Qualifier, m.opts.Run)
	case m.source.OutPrefix != nil:
		bucket, failure := openBucket(ctx, c, *m.source.OutPrefix)
		if failure != nil {
			return failure
		}
		m.to = bucket
		hasResults = len(bucket.objects) > 0
		err = m.useCache(cluster, call.App, bucket.locate(""))
	default:
		folder := &outFolder{dir: m.source.OutDir}
		m.to = folder
		m.journal, hasResults, err = folder.open()
	}
	if errors.Is(err, errJournalLocked) {
		return project.Inputf("another covey map is writing to %s; wait for it to end", m.name())
	}
	if err != nil {
		return err
	}
	if m.journal != nil {
		m.earlier = m.journal.origin
	}
	return m.checkEarlier(hasResults)
}

func (m *Run) useCache(identity ...string) (err error) {
	m.journal, err = openCachedJournal(m.source.CacheDir, identity...)
	if err != nil && !errors.Is(err, errJournalLocked) {
		m.source.Say("this run keeps no record of its results, so they count towards the app's storage for a day: %v", err)
		return nil
	}
	return err
}

func (m *Run) name() string {
	if m.to == nil {
		return "the run " + m.opts.Run
	}
	return m.source.OutDir
}

func (m *Run) origin() origin {
	call := m.opts.Call
	return origin{Run: m.opts.Run, Function: call.App + "/" + call.Function, Qualifier: call.Qualifier, Inputs: m.source.description()}
}

// checkEarlier decides whether the run continues the journal.
func (m *Run) checkEarlier(hasResults bool) error {
	dir, origin := m.name(), m.origin()
	if m.to == nil {
		if m.opts.Retry && m.earlier == nil {
			return project.Inputf("this computer has no record of a run %s of %s; check the name, or use --resume to call the function for all inputs", origin.Run, origin.Function)
		}
		if m.opts.Resume && m.earlier == nil {
			m.source.Say("starting the run %s, of which this computer has no record", origin.Run)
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
		return project.Inputf("%s is not empty, and no record says which function and inputs its contents belong to; choose another --out-dir", dir)
	case !m.opts.Resume:
		return project.Inputf("%s is not empty; choose another --out-dir, or add --resume %s to make only the missing results", dir, m.earlier.Run)
	case m.earlier.Function != origin.Function:
		return project.Inputf("%s has the results of the function %s; choose another --out-dir", dir, m.earlier.Function)
	case m.earlier.Inputs != origin.Inputs:
		return project.Inputf("%s has the results of %s, but these inputs are %s; name the same inputs, or choose another --out-dir", dir, m.earlier.Inputs, origin.Inputs)
	}
	return nil
}

// version returns the version on which this run must go on, or 0.
func (m *Run) version() uint64 {
	sameRun := m.earlier != nil && m.earlier.Run == m.opts.Run && m.earlier.Qualifier == m.opts.Call.Qualifier
	if !sameRun || m.opts.Retry {
		return 0
	}
	return m.earlier.Version
}

// claim records the version of the coming results. Only a retry may add them to those of another version.
func (m *Run) claim(v *wire.ResolvedVersion) error {
	origin := m.origin()
	switch {
	case m.earlier == nil, m.opts.Retry:
	case m.earlier.Version != v.Number:
		return project.Inputf("%s has the results of version %d, but this run would call version %d; choose another --out-dir, name %s:%[2]d, or keep those results with --retry %[5]s",
			m.name(), m.earlier.Version, v.Number, origin.Function, m.earlier.Run)
	case !m.earlier.Created.Equal(v.Created):
		return project.Inputf("%s has the results of another cluster's %s; choose another --out-dir", m.name(), origin.Function)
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

// MayStopEarly reports whether the run should stop if its first inputs fail. A user who resumes after that wants it to go on.
func (m *Run) MayStopEarly() bool {
	if !m.opts.Resume || m.opts.Retry {
		return true
	}
	return m.journal != nil && !m.journal.hasFailures
}

// prepare notes that the run has an input, and marks it if its outcome is saved.
func (m *Run) prepare(in *client.MapInput) {
	name := m.source.resultName(in.Name, in.Number)
	if m.to != nil {
		unread := in.Err
		m.to.prepare(name, in)
		if in.Err != nil && m.hadFiles(name) { // its own name may be that of their folder
			in.Err = unread
		}
		if m.stdoutIsLog() {
			in.Output = nil // the cluster would store the log as an object
		}
	}
	if m.earlier == nil {
		return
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
		in.Saved = m.keepSaved(name, record, result)
	default:
		in.Saved = sumOf(result) == record.Sum
	}
}

// hadFiles reports whether an input has had named files in an earlier part of the run.
func (m *Run) hadFiles(input string) bool {
	if m.earlier == nil {
		return false
	}
	intent, _ := m.journal.find(intentKey(input))
	return intent != nil
}

func (m *Run) key(name string, number uint32, digest [sha256.Size]byte) []byte {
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
func (m *Run) load(r client.MapResult) (Outcome, *io.SectionReader, error) {
	record, result := m.journal.find(m.key(r.Name, r.Number, r.Digest))
	if record == nil {
		return Outcome{}, nil, fmt.Errorf("%s has changed during the run", m.journal.file.Name())
	}
	return record.Outcome, result, nil
}

func (m *Run) sync() error {
	if m.to != nil {
		if err := m.to.sync(); err != nil {
			return err
		}
	}
	return m.journal.sync()
}

// CheckLeftovers fails if, after a complete run, the destination has results that belong to none of its inputs.
func (m *Run) CheckLeftovers(ctx context.Context) error {
	if m.to == nil || m.earlier == nil {
		return nil
	}
	m.claims.mu.Lock()
	defer m.claims.mu.Unlock()
	const maxNamed = 10
	var named []string
	count := 0
	err := m.to.each(ctx, func(name string) {
		if !m.claims.isResultLocked(name) {
			count++
			named = append(named, m.to.locate(name))[:min(count, maxNamed)]
		}
	})
	if err != nil || count == 0 {
		return err
	}
	return project.Inputf("%s also has results that belong to none of these inputs (%d, beginning with %q); delete them, or choose another --out-dir", m.name(), count, named)
}
