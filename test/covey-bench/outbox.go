package main

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/covey-dev/covey/internal/outbox"
	"github.com/covey-dev/covey/plugins/sdk/go/tasks"
	"github.com/covey-dev/covey/test/covey-bench/driver"
)

// This file is Covey's side of the contest in which each call is submitted in a PostgreSQL transaction. River's Insert always makes one.

// startDatabase starts the server that River and an outbox use, and returns its address.
func (s *queueSystem) startDatabase(ctx context.Context) (address string, _ error) {
	address, err := s.servers.startPostgres(ctx, "--shared_buffers=1GB", "--max_wal_size=4GB")
	if err != nil {
		return "", fmt.Errorf("start PostgreSQL: %w; run scripts/install-test-deps", err)
	}
	return address, nil
}

func databaseURL(address string) string {
	return "postgres://postgres@" + address + "?pool_max_conns=32"
}

// startOutbox gives a cluster an outbox for the task, and starts the driver that writes to it.
func (s *queueSystem) startOutbox(ctx context.Context, binary string) error {
	address, err := s.startDatabase(ctx)
	if err != nil {
		return err
	}
	if err := s.startOwnDriver(ctx, "outbox", address); err != nil { // it creates the table
		return err
	}
	for _, args := range [][]string{
		{"app", "limits", "default", "--private-network", address},
		{"connection", "create", "db", "postgres://postgres@" + address + "/postgres?sslmode=disable"},
		{"outbox", "create", "main", "--connection", "db", "--tasks", taskName},
	} {
		if out, err := exec.CommandContext(ctx, binary, append(args, "--data-dir", s.cluster.members[0].dir)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", args[0], err, out)
		}
	}
	return nil
}

// outboxClient is idle once the table is empty. The calls may then still wait in their queue.
func outboxClient(ctx context.Context, servers []string) (driver.Client, error) {
	pool, err := pgxpool.New(ctx, databaseURL(servers[0]))
	if err != nil {
		return driver.Client{}, err
	}
	err = await(ctx, time.Minute, func() error { // the server listens before it accepts connections
		_, err := pool.Exec(ctx, outbox.Migration)
		return err
	})
	task := tasks.New[driver.Input, driver.Output](taskName)
	return driver.Client{
		Submit: func(ctx context.Context, r driver.Request) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				_, err := task.Submit(ctx, r.Input, tasks.WithTx(tx), tasks.WithGroup(r.Group))
				return err
			})
		},
		Idle: func(ctx context.Context) (idle bool, _ error) {
			err := pool.QueryRow(ctx, "SELECT max(seq) IS NULL FROM covey_outbox").Scan(&idle)
			return idle, err
		},
	}, err
}
