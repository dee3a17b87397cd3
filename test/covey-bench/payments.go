package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/node/client"
)

const (
	payments = 4000
	// paymentHosts is the number of nodes, and of River's workers.
	paymentHosts = 3
	// pgxPool is the size of pgx's default pool on up to four CPUs. More tasks at once would only wait for it.
	pgxPool      = 4
	riverProgram = deps + "/river"
)

// paymentSteps returns a step that takes minutes, and so runs only if -parts or -only names it.
func paymentSteps(b *bench) []step {
	if b.only.String() == "" && b.parts == "" {
		return nil
	}
	return []step{{name: "payments", nodes: noNodes, timeout: time.Duration(3*b.plan.rounds) * batchLimit, run: func(ctx context.Context) error { return comparePayments(ctx, b) }}}
}

// partner counts the payments of each order.
type partner struct {
	mu    sync.Mutex
	paid  map[string]bool
	twice int
}

func (p *partner) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.paid[r.URL.Path] {
		p.twice++
	}
	p.paid[r.URL.Path] = true
}

// comparePayments gives the same backlog to Covey with its defaults, and to River with each plausible concurrency.
func comparePayments(ctx context.Context, b *bench) error {
	s := &server{}
	defer s.stop()
	database, err := s.startPostgres(ctx, "-F")
	if err != nil {
		return fmt.Errorf("start PostgreSQL: %w; run scripts/install-test-deps", err)
	}
	hosts := []string{"Covey", fmt.Sprintf("River, %d each", pgxPool), fmt.Sprintf("River, %d each", 2*pgxPool)}
	seconds := make([][]float64, len(hosts))
	twice := 0
	for range b.plan.rounds {
		for i, host := range hosts {
			p := &partner{paid: map[string]bool{}}
			web := httptest.NewServer(p)
			env := []string{"DATABASE_URL=postgres://postgres@" + database, "PARTNER_URL=" + web.URL}
			var took float64
			if i == 0 {
				took, err = payOnCovey(ctx, b, env, database+","+web.Listener.Addr().String())
			} else {
				took, err = payOnRiver(ctx, b, env, i*pgxPool)
			}
			web.Close()
			if err == nil && len(p.paid) != b.sized(payments) {
				err = fmt.Errorf("%d orders were paid", len(p.paid))
			}
			if err != nil {
				return fmt.Errorf("%s: %w", host, err)
			}
			seconds[i] = append(seconds[i], took)
			twice += p.twice
		}
	}
	x := row{Name: count(b.sized(payments)) + " payments"}
	var medians []float64
	for i, host := range hosts {
		medians = append(medians, median(seconds[i]))
		x.Cells = append(x.Cells, cell{host, figure(medians[i], 1)})
	}
	x.Cells = append(x.Cells, cell{"Covey / best River", figure(medians[0]/slices.Min(medians[1:]), 2)}, cell{"paid twice", count(twice)})
	b.report.add(x)
	return nil
}

// startPostgres starts Debian's server as nobody, without passwords, and returns its address.
func (s *server) startPostgres(ctx context.Context, flags ...string) (string, error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // the pattern is valid
	if len(found) == 0 {
		return "", errors.New("it is not installed")
	}
	dir, err := os.MkdirTemp("/tmp", "covey-bench-") // nobody cannot enter the benchmark's own
	if err != nil {
		return "", err
	}
	const nobody = 65534
	command := func(program string, args ...string) *exec.Cmd {
		as := []string{"--reuid", fmt.Sprint(nobody), "--regid", fmt.Sprint(nobody), "--clear-groups", filepath.Join(found[len(found)-1], program), "-D", dir}
		cmd := exec.Command("setpriv", append(as, args...)...)
		cmd.Dir = dir
		return cmd
	}
	defer func() { s.stops = append(s.stops, func() { _ = filetree.Remove(dir) }) }() // after the server's stop
	if err := errors.Join(os.Chown(dir, nobody, nobody), command("initdb", "-U", "postgres", "--no-sync", "--auth", "trust").Run()); err != nil {
		return "", err
	}
	return s.listen(ctx, func(port int) *exec.Cmd {
		return command("postgres", append([]string{"-h", "127.0.0.1", "-p", fmt.Sprint(port), "-k", dir}, flags...)...)
	})
}

// migrateRiver creates River's tables. It waits for PostgreSQL, which listens before it accepts connections.
func migrateRiver(ctx context.Context, env []string) error {
	if _, err := os.Stat(riverProgram); err != nil {
		return fmt.Errorf("%w; run scripts/install-bench-deps peers", err)
	}
	return await(ctx, time.Minute, func() error {
		cmd := exec.CommandContext(ctx, riverProgram, "migrate")
		cmd.Env = env
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("create River's tables: %w: %s", err, out)
		}
		return nil
	})
}

func payOnRiver(ctx context.Context, b *bench, env []string, concurrency int) (seconds float64, _ error) {
	if err := migrateRiver(ctx, env); err != nil {
		return 0, err
	}
	s := &server{}
	defer s.stop()
	for range paymentHosts {
		worker := exec.Command(riverProgram, "work", fmt.Sprint(concurrency))
		worker.Env = env
		if err := s.run(worker); err != nil {
			return 0, err
		}
	}
	submitter := exec.CommandContext(ctx, riverProgram, "pay", fmt.Sprint(b.sized(payments)))
	submitter.Env = env
	run, err := drive(submitter, nil)
	return run.last, err
}

// payOnCovey lets the function reach the addresses in network.
func payOnCovey(ctx context.Context, b *bench, env []string, network string) (seconds float64, _ error) {
	dir, err := os.MkdirTemp(b.dir, "")
	if err != nil {
		return 0, err
	}
	b.cluster = &nodes{covey: b.covey, dir: dir}
	defer b.cluster.stop()
	if err := b.cluster.grow(ctx, paymentHosts); err != nil {
		return 0, err
	}
	if err := b.cluster.approveLoopback(ctx); err != nil {
		return 0, err
	}
	if err := b.runCLI(ctx, "deploy", "pay", filepath.Join(b.functions, "payments"), "--runtime", "go", "--set", "network="+network, "--env", env[0], "--env", env[1]); err != nil {
		return 0, err
	}
	if err := b.cluster.settled(ctx); err != nil {
		return 0, err
	}
	began := time.Now()
	var submitting errgroup.Group
	submitting.SetLimit(submitters)
	for i := range b.sized(payments) {
		submitting.Go(func() error {
			_, err := b.cluster.client.InvokeAsync(ctx, &client.Call{Function: "pay", Body: fmt.Appendf(nil, `"%d"`, i)}, client.AsyncOptions{})
			return err
		})
	}
	if err := submitting.Wait(); err != nil {
		return 0, err
	}
	_, err = b.cluster.awaitEmpty(ctx, "async/pay", batchLimit)
	return time.Since(began).Seconds(), err
}
