// Command asynq runs test/fixtures/payments/pay.go on asynq. scripts/install-bench-deps builds the two together.
//
//	asynq work REDIS CONCURRENCY
//	asynq drive REDIS TASKS
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
)

func main() {
	redis := asynq.RedisClientOpt{Addr: os.Args[2]}
	n, err := strconv.Atoi(os.Args[3])
	if err == nil && os.Args[1] == "work" {
		err = work(redis, n)
	} else if err == nil {
		err = drive(redis, n)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func work(redis asynq.RedisClientOpt, concurrency int) error {
	pool, err := openPool()
	if err != nil {
		return err
	}
	server := asynq.NewServer(redis, asynq.Config{Concurrency: concurrency, LogLevel: asynq.ErrorLevel, TaskCheckInterval: 50 * time.Millisecond})
	return server.Run(asynq.HandlerFunc(func(ctx context.Context, t *asynq.Task) error { return pay(ctx, pool, string(t.Payload())) }))
}

// drive enqueues the tasks, and prints the seconds until all have ended.
func drive(redis asynq.RedisClientOpt, tasks int) error {
	began := time.Now()
	client := asynq.NewClient(redis)
	for i := range tasks {
		if _, err := client.Enqueue(asynq.NewTask("pay", fmt.Append(nil, i)), asynq.Timeout(30*time.Second)); err != nil {
			return err
		}
	}
	for inspector := asynq.NewInspector(redis); ; time.Sleep(100 * time.Millisecond) {
		queue, err := inspector.GetQueueInfo("default")
		if err != nil {
			return err
		}
		if queue.Size == 0 {
			_, err := fmt.Println(time.Since(began).Seconds())
			return err
		}
	}
}
