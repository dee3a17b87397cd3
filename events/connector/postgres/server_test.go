//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// server is a PostgreSQL server that trusts everyone.
type server struct {
	t              *testing.T
	bin, dir, addr string
	stop           func()
}

// eachVersion runs a test against a new server of each version.
func eachVersion(t *testing.T, test func(*testing.T, *server)) {
	t.Parallel()
	testenv.Root(t)
	for name, bin := range testenv.Postgres(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, err := os.MkdirTemp("", "covey-postgres-") // nobody cannot enter t.TempDir
			if err = errors.Join(err, os.Chown(dir, 65534, 65534)); err != nil {
				t.Fatal(err)
			}
			s := &server{t: t, bin: bin, dir: dir, addr: loopback.Address(t), stop: func() {}}
			t.Cleanup(func() { s.stop(); _ = os.RemoveAll(dir) })
			s.shell(bin + "/initdb -D data -U postgres -A trust --no-sync --no-locale -E UTF8")
			s.start()
			test(t, s)
		})
	}
}

func (s *server) command(script string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	return cmd
}

func (s *server) shell(script string) {
	s.t.Helper()
	if out, err := s.command(script).CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (s *server) start() {
	host, port, _ := net.SplitHostPort(s.addr)
	cmd := s.command(fmt.Sprintf(`exec %s/postgres -D data -h %s -p %s -k . -F -c shared_buffers=16MB -c wal_level=logical -c autovacuum=off \
		-c max_wal_senders=40 -c max_replication_slots=40 -c log_line_prefix='%%a %%d ' >>log 2>&1`, s.bin, host, port))
	cmd.SysProcAttr.Pdeathsig = syscall.SIGQUIT
	done := make(chan error, 2) // started, then exited
	go func() {
		runtime.LockOSThread() // the death signal follows the thread
		defer runtime.UnlockOSThread()
		done <- cmd.Start()
		done <- cmd.Wait()
	}()
	if err := <-done; err != nil {
		s.t.Fatal(err)
	}
	s.stop = sync.OnceFunc(func() { _, _ = cmd.Process.Signal(syscall.SIGINT), <-done })
	s.connect(s.t, "postgres").close()
}

func (s *server) connect(t *testing.T, database string) (c session) {
	testenv.Poll(t, func() (err error) {
		c.PgConn, err = pgconn.Connect(t.Context(), "postgres://postgres@"+s.addr+"/"+database+"?sslmode=disable&application_name=test")
		return err
	})
	t.Cleanup(c.close)
	return c
}

// source is a source in a database of its own, with a sink in memory.
type source struct {
	*testing.T
	server *server
	db     session
	client connector.Client
	feed   *connector.Feed
	stop   func()

	mu         sync.Mutex
	checkpoint connector.Checkpoint
	messages   []*eventspb.Message
	incidents  []string
	failure    error
	taken      int // messages that the test has seen
}

// newSource creates the database. Its tables get the full replica identity.
func (s *server) newSource(t *testing.T, options, schema string) *source {
	name := strings.ToLower(regexp.MustCompile(`.*/|\W`).ReplaceAllString(t.Name(), ""))
	admin := s.connect(t, "postgres")
	if _, err := admin.query(t.Context(), "CREATE DATABASE "+name+" TEMPLATE template0 "+options); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = admin.query(context.Background(), "DROP DATABASE "+name+" WITH (FORCE)") }) // it would slow down a snapshot
	c, err := open(&connector.Server{Addresses: []string{s.addr}, User: "postgres", Path: name, Query: url.Values{"sslmode": {"disable"}}, Dial: new(net.Dialer).DialContext})
	if err != nil {
		t.Fatal(err)
	}
	f := &source{T: t, server: s, db: s.connect(t, name), client: c, feed: &connector.Feed{Name: name, Group: "covey_" + name}, stop: func() {}}
	t.Cleanup(func() { f.stop() })
	f.sql(schema + `; DO $$ DECLARE t regclass; BEGIN FOR t IN SELECT oid FROM pg_class WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace LOOP
		EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', t); END LOOP; END $$`)
	return f
}

// sql runs each text as a transaction, and returns the first field of the last result.
func (f *source) sql(transactions ...string) (field string) {
	f.Helper()
	for _, sql := range transactions {
		row, err := f.db.first(f.Context(), 1, sql)
		if err != nil {
			f.Fatalf("%s: %v", sql, err)
		}
		field = row[0]
	}
	return field
}

// hold opens a transaction in another session, and returns a function that commits it.
func (f *source) hold(sql string) func() {
	other := &source{T: f.T, db: f.server.connect(f.T, f.feed.Name)}
	other.sql("BEGIN; " + sql)
	return func() { other.sql("COMMIT") }
}

// launch restarts the copier, with other tables if any are given.
func (f *source) launch(tables ...string) {
	if f.stop(); len(tables) > 0 {
		f.feed.Source = &clusterpb.Source{Tables: tables}
	}
	locked := func(do func()) { f.mu.Lock(); defer f.mu.Unlock(); do() }
	sink := connector.Sink{
		Checkpoint: func(context.Context) (c connector.Checkpoint, _ error) {
			locked(func() { c = f.checkpoint })
			return c, nil
		},
		Commit: func(_ context.Context, c connector.Checkpoint, messages ...*eventspb.Message) (_ uint64, err error) {
			locked(func() {
				if err = errdefs.ErrConflict; c.Revision == f.checkpoint.Revision {
					c.Revision++
					f.checkpoint, f.messages, err = c, append(f.messages, messages...), nil
				}
			})
			return c.Revision, err
		},
		Report: func(string, error) {},
		Incident: func(_ context.Context, err error) error {
			locked(func() { f.incidents = append(f.incidents, err.Error()) })
			return nil
		},
	}
	ctx, cancel := context.WithCancel(f.Context())
	var work sync.WaitGroup
	work.Go(func() {
		if err := f.client.Consume(ctx, f.feed, sink); ctx.Err() == nil {
			locked(func() { f.failure = err })
		}
	})
	f.stop = func() { cancel(); work.Wait() }
}

// start launches the copier, and waits until the source captures.
func (f *source) start(tables ...string) {
	f.Helper()
	f.launch(tables...)
	f.status("<nil>")
}

// until polls under the lock, and fails as soon as the copier has.
func (f *source) until(check func() error) {
	f.Helper()
	testenv.Poll(f, func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.failure != nil {
			f.Fatalf("the copier has failed: %v", f.failure)
		}
		return check()
	})
}

func contains(got any, want string) error {
	if text := fmt.Sprint(got); !strings.Contains(text, want) {
		return fmt.Errorf("got %.2000s, want %s", text, want)
	}
	return nil
}

func (f *source) status(want string) {
	f.Helper()
	f.until(func() error { _, err := f.client.Lag(f.Context(), f.feed); return contains(err, want) })
}

// incident waits for an incident, and removes it.
func (f *source) incident(want string) {
	f.Helper()
	f.until(func() error {
		err := contains(f.incidents, want)
		f.incidents = slices.DeleteFunc(f.incidents, func(text string) bool { return strings.Contains(text, want) })
		return err
	})
}

// events waits for the next events, which are given without quotes, schema, position and time. A barrier starts with "|".
func (f *source) events(want ...string) {
	f.Helper()
	var got []string
	f.until(func() error {
		got = nil
		for _, m := range f.messages[f.taken:] {
			short := regexp.MustCompile(`^\{"op":|"schema":"public","table":|,"lsn":.*|"`).ReplaceAllString(string(m.GetBody()), "")
			got = append(got, map[bool]string{true: "|"}[m.GetBarrier()]+short)
		}
		if len(got) < len(want) {
			return fmt.Errorf("got only %.500q, want %q", got, want)
		}
		return nil
	})
	if f.taken += len(got); !slices.Equal(got, want) {
		f.Fatalf("got  %.500q\nwant %q", got, want)
	}
}

// finish verifies that there were no other incidents, that the source can be deleted, and that the server
// has logged no errors for Covey except the expected ones.
func (f *source) finish(expected ...string) {
	f.Helper()
	if f.stop(); len(f.incidents) > 0 {
		f.Errorf("unexpected incidents: %q", f.incidents)
	}
	testenv.Poll(f, func() error { return f.client.Release(f.Context(), f.feed) })
	if left := f.sql("SELECT pubname FROM pg_publication UNION SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"); left != "" {
		f.Errorf("%s is left", left)
	}
	log, _ := os.ReadFile(f.server.dir + "/log")
	for _, line := range regexp.MustCompile(`(?m)^covey `+f.feed.Name+` (ERROR|FATAL|PANIC).*|.*terminated by signal.*`).FindAllString(string(log), -1) {
		if !slices.ContainsFunc(expected, func(text string) bool { return strings.Contains(line, text) }) {
			f.Errorf("the server has logged: %s", line)
		}
	}
}
