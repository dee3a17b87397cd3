// Package workers runs short jobs that need deep stacks. Growing a new goroutine's stack
// for each takes a tenth of a node's CPU time for empty calls.
package workers

import (
	"sync"
	"time"
)

// idleFor is how long a worker waits for another job before it exits.
const idleFor = time.Second

// Group is like a [sync.WaitGroup], but runs each job on a goroutine that has run one before, if such a one is idle.
// The zero value is ready for use.
type Group struct {
	init sync.Once
	jobs chan func()
	// ending is closed once Wait has been called.
	ending chan struct{}
	end    func()
	wg     sync.WaitGroup
}

func (g *Group) prepare() {
	g.init.Do(func() {
		g.jobs = make(chan func())
		g.ending = make(chan struct{})
		g.end = sync.OnceFunc(func() { close(g.ending) })
	})
}

// Go starts a job at once.
func (g *Group) Go(job func()) {
	g.prepare()
	select {
	case g.jobs <- job:
	default:
		g.wg.Go(func() { g.work(job) })
	}
}

func (g *Group) work(job func()) {
	idle := time.NewTimer(idleFor)
	defer idle.Stop()
	for {
		job()
		idle.Reset(idleFor)
		select {
		case job = <-g.jobs:
		case <-idle.C:
			return
		case <-g.ending:
			return
		}
	}
}

// Wait returns once all jobs and their goroutines have ended. No goroutine is reused afterwards.
func (g *Group) Wait() {
	g.prepare()
	g.end()
	g.wg.Wait()
}
