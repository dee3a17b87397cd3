package dispatch

import (
	"sync"
	"time"
)

// workerIdle is how long a worker waits for another job before it exits.
const workerIdle = time.Second

// workers runs each job at once, on a goroutine that has run one before if such a one is idle. A call
// needs a deep stack, and growing a new one for each took a tenth of a node's CPU time for empty calls.
type workers struct {
	jobs chan func()
	wg   sync.WaitGroup
}

func newWorkers() *workers { return &workers{jobs: make(chan func())} }

// run starts a job. It must not be called after wait.
func (w *workers) run(job func()) {
	select {
	case w.jobs <- job:
	default:
		w.wg.Go(func() { w.work(job) })
	}
}

func (w *workers) work(job func()) {
	idle := time.NewTimer(workerIdle)
	defer idle.Stop()
	for job != nil {
		job()
		idle.Reset(workerIdle)
		select {
		case job = <-w.jobs:
		case <-idle.C:
			return
		}
	}
}

// wait returns once all jobs and workers have ended.
func (w *workers) wait() {
	close(w.jobs)
	w.wg.Wait()
}
