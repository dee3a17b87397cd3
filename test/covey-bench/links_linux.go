package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/test/lab"
)

const (
	linkMbit  = 100
	linkInput = 8 << 20
	// linkProgram reads its whole input, and writes as many other bytes.
	linkProgram = "cat >/dev/null; head -c 8388608 /dev/urandom"
)

// linkSteps returns steps that take minutes, and so run only if -parts or -only names them.
func linkSteps(b *bench) (steps []step) {
	if b.only.String() == "" && b.parts == "" {
		return nil
	}
	for _, s := range []struct {
		name string
		run  func(*linkRun)
	}{{"office", (*linkRun).office}, {"cloud", (*linkRun).cloud}, {"code", (*linkRun).code}, {"read", (*linkRun).read}} {
		steps = append(steps, step{name: "links " + s.name, nodes: noNodes, timeout: time.Hour, run: func(context.Context) error { return inLab(b, s.run) }})
	}
	return steps
}

// linkRun is a step in a lab. It implements [lab.T].
type linkRun struct {
	*lab.Lab
	bench    *bench
	cleanups []func()
	err      error
}

// inLab runs measure in a new lab.
func inLab(b *bench, measure func(*linkRun)) error {
	r := &linkRun{bench: b}
	covey, err := filepath.Abs(b.covey)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	go func() { // Fatalf ends it
		defer close(done)
		defer func() {
			for _, cleanup := range slices.Backward(r.cleanups) {
				cleanup()
			}
		}()
		r.Lab = lab.New(r, covey)
		measure(r)
	}()
	<-done
	return r.err
}

// Helper implements lab.T.
func (r *linkRun) Helper() {}

// Fatalf implements lab.T.
func (r *linkRun) Fatalf(format string, args ...any) {
	r.err = errors.Join(r.err, fmt.Errorf(format, args...))
	runtime.Goexit()
}

// Cleanup implements lab.T.
func (r *linkRun) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

// TempDir implements lab.T.
func (r *linkRun) TempDir() string {
	dir, err := os.MkdirTemp(r.bench.dir, "")
	r.check(err)
	return dir
}

func (r *linkRun) check(err error) {
	if err != nil {
		r.Fatalf("%w", err)
	}
}

// contender is one way to do a row's work.
type contender struct {
	name string
	work func()
}

// compare adds a row for each contender, with its median time, and the MiB on the links of some hosts in its last round.
func (r *linkRun) compare(title string, limit time.Duration, shown []*lab.Host, contenders ...contender) {
	seconds := make([][]float64, len(contenders))
	traffic := make([]map[*lab.Host]lab.Traffic, len(contenders))
	for range r.bench.plan.rounds {
		for i, c := range contenders {
			var took time.Duration
			took, traffic[i] = r.Measure(c.work)
			seconds[i] = append(seconds[i], took.Seconds())
		}
	}
	for i, c := range contenders {
		r.add(title+", "+c.name, median(seconds[i]), limit, shown, traffic[i])
	}
}

func (r *linkRun) add(name string, seconds float64, limit time.Duration, shown []*lab.Host, traffic map[*lab.Host]lab.Traffic) {
	var links []string
	for _, h := range shown {
		links = append(links, fmt.Sprintf("%s %d/%d", h.Name, traffic[h].Up>>20, traffic[h].Down>>20))
	}
	r.bench.report.add(row{Name: name, Cells: []cell{
		{"seconds", figure(seconds, 1)}, {"times the limit", figure(seconds/limit.Seconds(), 2)}, {"MiB up/down", strings.Join(links, ", ")},
	}})
}

// office maps a laptop's files, where every machine has its own link to one switch.
func (r *linkRun) office() {
	link := lab.Link{Up: linkMbit}
	laptop := r.Host("laptop", link, nil)
	r.Servers(3, link, nil)
	rented := r.Rented(3, link, nil)
	r.Program("task", linkProgram, lab.OnRented)
	count := r.bench.sized(30)
	files := r.RandomFiles(count, linkInput)
	r.compare(fmt.Sprintf("%d files, one switch", count), lab.OnWire(int64(count)*linkInput, linkMbit), r.Hosts[1:],
		contender{"Covey", func() { r.mapAll(laptop, count, files, "--out-dir", r.TempDir()) }},
		contender{"GNU Parallel", r.parallel(laptop, rented, files)})
}

// cloud maps from bucket to bucket on machines beyond an office's line.
func (r *linkRun) cloud() {
	line := r.Host("line", lab.Link{Up: linkMbit, RoundTrip: 30 * time.Millisecond}, nil)
	servers := r.Servers(3, lab.LAN, line)
	rented := r.Rented(3, lab.LAN, nil)
	r.Program("task", linkProgram, lab.OnRented)
	count := r.bench.sized(20)
	files := r.RandomFiles(count, linkInput)
	r.FillBucket(files, "in/")
	round := 0
	r.compare(fmt.Sprintf("%d objects, across a line", count), lab.OnWire(int64(count)*linkInput, linkMbit), []*lab.Host{line},
		contender{"Covey", func() {
			round++
			r.mapAll(servers[0], count, "data:in/", "--out-dir", fmt.Sprintf("data:out%d/", round))
		}},
		contender{"GNU Parallel", r.parallel(servers[0], rented, files)})
}

// code starts six machines beyond a line, which all need one package.
func (r *linkRun) code() {
	const parts, partBytes = 6, 10 << 20
	line := r.Host("line", lab.Link{Up: linkMbit, RoundTrip: 30 * time.Millisecond}, nil)
	r.Servers(3, lab.LAN, line)
	r.Program("task", "sleep 0.5; echo 1", lab.OnRented+"maxInstances: 12\n", r.RandomFiles(parts, partBytes))
	took, traffic := r.Measure(func() { r.MapUntilAllRun("task", r.Rented(6, lab.LAN, nil)) })
	r.add("60 MiB of code for six new nodes", took.Seconds(), lab.OnWire(parts*partBytes, linkMbit), []*lab.Host{line}, traffic)
}

// read fetches one object from far away, through a node and from a plain web server.
func (r *linkRun) read() {
	const size, mbit = 60 << 20, 300
	line := r.Host("line", lab.Link{Up: mbit, RoundTrip: 40 * time.Millisecond}, nil)
	servers := r.Servers(3, lab.LAN, line)
	far := r.Rented(1, lab.LAN, nil)[0]
	files := r.RandomFiles(1, size)
	r.FillBucket(files, "")
	servers[0].Start(exec.Command("python3", "-m", "http.server", "-d", files, "8000"))
	url := "http://" + servers[0].IP + ":8000/0000"
	far.Shell("curl -sI --retry 20 --retry-delay 1 --retry-connrefused %s", url)
	r.compare("60 MiB at 300 Mbit/s and 40 ms", lab.OnWire(size, mbit), []*lab.Host{line},
		contender{"Covey", func() {
			far.Shell(`curl -sf -o /dev/null -H "Authorization: Bearer $COVEY_TOKEN" http://127.0.0.1:7070/s3/default/data/0000`)
		}},
		contender{"HTTP", func() { far.Shell("curl -sf -o /dev/null %s", url) }})
}

func (r *linkRun) mapAll(from *lab.Host, count int, args ...string) {
	rows, err := from.Map("task", args...)
	repeated := slices.ContainsFunc(rows, func(row lab.Row) bool { return row.Attempts > 1 })
	if err != nil || len(rows) != count || repeated {
		r.Fatalf("%d results for %d inputs, or some ran twice: %v", len(rows), count, err)
	}
}

// parallel starts sshd on the workers, and returns a function that gives them the files with GNU Parallel.
func (r *linkRun) parallel(from *lab.Host, workers []*lab.Host, files string) func() {
	keys := r.TempDir()
	from.Shell("mkdir -p /run/sshd; ssh-keygen -q -N '' -t ed25519 -f %s/key", keys)
	ssh := fmt.Sprintf("ssh -i %s/key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=error", keys)
	var logins []string
	for _, h := range workers {
		h.Start(exec.Command("/usr/sbin/sshd", "-D", "-f", "/dev/null", "-h", keys+"/key", "-o", "StrictModes=no", "-o", "AuthorizedKeysFile="+keys+"/key.pub"))
		from.Shell("for i in $(seq 50); do %s %s true && exit; sleep 0.1; done; exit 1", ssh, h.IP)
		logins = append(logins, fmt.Sprintf("%d/%s", runtime.NumCPU(), h.IP))
	}
	return func() {
		// The hosts share a file system, so the files travel on standard input and output, and not with --transfer.
		from.Shell("cat %s/* | parallel --will-cite --ssh '%s' -S %s --pipe --recend '' --block %d '%s' | wc -c | grep -qx $(cat %[1]s/* | wc -c)",
			files, ssh, strings.Join(logins, ","), linkInput, linkProgram)
	}
}
