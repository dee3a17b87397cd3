// Command river runs the benchmarks' tasks on River. scripts/install-bench-deps builds it in a module of its own,
// together with package driver and test/fixtures/payments/pay.go. DATABASE_URL names River's database.
//
//	river migrate
//	river work WORKERS     runs tasks and payments
//	river drive            follows the orders of package driver
//	river pay PAYMENTS     submits payments, and prints the seconds until all have ended
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/covey-dev/covey/test/covey-bench/driver"
)

type task struct{ driver.Input }

func (task) Kind() string { return "task" }

type payment struct{ Order string }

func (payment) Kind() string { return "payment" }

type queue struct {
	*river.Client[pgx.Tx]
	pool *pgxpool.Pool
}

func main() {
	if err := run(context.Background(), os.Args[1], os.Args[len(os.Args)-1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, command, argument string) error {
	n, _ := strconv.Atoi(argument) // two commands have no number
	pool, err := openPool()
	if err != nil {
		return err
	}
	database := riverpgxv5.New(pool)
	if command == "migrate" {
		migrator, err := rivermigrate.New(database, nil)
		if err == nil {
			_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
		}
		return err
	}
	// By default, River fetches jobs at most every 100 ms, which would make it easy to beat.
	config := &river.Config{
		FetchCooldown: 2 * time.Millisecond, FetchPollInterval: 20 * time.Millisecond,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	if command == "work" {
		config.Queues = map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: n}}
		if config.Workers, err = workers(); err != nil {
			return err
		}
	}
	q := queue{pool: pool}
	if q.Client, err = river.NewClient(database, config); err != nil {
		return err
	}
	switch command {
	case "drive":
		return driver.Serve(ctx, driver.Client{Submit: q.submit, Idle: q.idle})
	case "pay":
		return q.pay(ctx, n)
	}
	if err := q.Start(ctx); err != nil {
		return err
	}
	<-q.Stopped()
	return nil
}

func workers() (*river.Workers, error) {
	own, err := openPool() // payments must not compete with River for connections
	all := river.NewWorkers()
	river.AddWorker(all, river.WorkFunc(func(ctx context.Context, job *river.Job[task]) error {
		return river.RecordOutput(ctx, driver.Task(job.Args.Input))
	}))
	river.AddWorker(all, river.WorkFunc(func(ctx context.Context, job *river.Job[payment]) error { return pay(ctx, own, job.Args.Order) }))
	return all, err
}

func (q queue) submit(ctx context.Context, r driver.Request) (err error) {
	if r.Batch == 1 {
		_, err = q.Insert(ctx, task{r.Input}, nil)
	} else {
		_, err = q.InsertManyFast(ctx, slices.Repeat([]river.InsertManyParams{{Args: task{r.Input}}}, r.Batch))
	}
	return err
}

// idle is ordered like River's index, so that PostgreSQL does not scan the finished jobs.
func (q queue) idle(ctx context.Context) (bool, error) {
	const unfinished = `SELECT id FROM river_job WHERE state IN ('available', 'retryable', 'running', 'scheduled')
		ORDER BY state, queue, priority, scheduled_at, id LIMIT 1`
	err := q.pool.QueryRow(ctx, unfinished).Scan(new(int64))
	if errors.Is(err, pgx.ErrNoRows) {
		return true, nil
	}
	return false, err
}

func (q queue) pay(ctx context.Context, payments int) error {
	began := time.Now()
	for i := range payments {
		if _, err := q.Insert(ctx, payment{strconv.Itoa(i)}, nil); err != nil {
			return err
		}
	}
	for ; ; time.Sleep(50 * time.Millisecond) {
		idle, err := q.idle(ctx)
		if err != nil {
			return err
		} else if idle {
			_, err := fmt.Println(time.Since(began).Seconds())
			return err
		}
	}
}
