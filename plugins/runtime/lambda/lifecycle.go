package lambda

import (
	"fmt"
	"os"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// programRun tracks one run of the program, from start to exit.
type programRun struct {
	ready  chan struct{} // closed by its first poll
	failed chan error    // receives the startup error; buffered
	polled bool          // guarded by host.mu
	served int           // guarded by host.mu; number of calls delivered
}

// start starts the program and waits until it is ready.
func (h *host) start() error {
	h.journal.capture(true)
	l := &programRun{ready: make(chan struct{}), failed: make(chan error, 1)}
	h.mu.Lock()
	h.run = l
	h.mu.Unlock()
	if err := h.child.start(func(e exit) { h.exited(l, e) }); err != nil {
		return err
	}
	select {
	case <-l.ready:
		h.journal.capture(false)
		return nil
	case err := <-l.failed:
		return err
	}
}

// initFailed records an initialisation error reported by the program.
func (h *host) initFailed(err error) *apiError {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.run == nil || h.run.polled {
		return &apiError{403, "InvalidStateTransition", "initialisation has already finished"}
	}
	select {
	case h.run.failed <- err:
	default: // Keep the first error.
	}
	return nil
}

// exited handles the program's exit.
func (h *host) exited(l *programRun, e exit) {
	// Its last response may still be unread.
	h.api.awaitDrain()
	h.mu.Lock()
	for _, p := range h.polls {
		close(p.done)
	}
	h.polls = nil
	polled := l.polled
	again := l.served > 0 && len(h.running) == 0
	h.mu.Unlock()
	switch {
	case !polled:
		select {
		case l.failed <- e.beforeReady(h.journal.tail()):
		default:
		}
	case again:
		// It exited after responding, as Go programs do after a panic. If the restart
		// fails, the instance exits.
		go h.restart(e)
	default:
		os.Exit(e.status)
	}
}

func (h *host) restart(e exit) {
	h.journal.note("", "the function's program "+e.String()+" between calls; restarting it")
	err := h.start()
	if err == nil {
		return
	}
	h.journal.note("", "restart the function's program: "+err.Error())
	os.Exit(max(e.status, 1))
}

// beforeReady returns the error for a program that exited during startup, including its
// output.
func (e exit) beforeReady(printed string) *covey.Error {
	message := fmt.Sprintf("the function's program %s before requesting its first event", e)
	if printed != "" {
		message += "; output:\n" + printed
	}
	return &covey.Error{Type: "Runtime.ExitError", Message: message}
}
