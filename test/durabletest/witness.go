package durabletest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
)

// WitnessVariable names the environment variable that tells a function where the Witness listens.
const WitnessVariable = "WITNESS"

// Note is what a function tells the Witness. The body of a step sends one with a random Run, and makes
// that the step's result. Whenever the step returns, also in a replay, the function sends the result
// again as Acknowledged.
type Note struct {
	Execution, Step, Run string
	Acknowledged         bool
	// Detail is anything else that the test needs, such as the ID of a callback.
	Detail string
}

// Witness is an HTTP handler that records notes. Its zero value is ready for concurrent use.
type Witness struct {
	mu    sync.Mutex
	notes []Note                   // guarded by mu
	holds map[string]chan struct{} // guarded by mu; by execution and step
}

func (w *Witness) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	var n Note
	if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
		http.Error(out, err.Error(), http.StatusBadRequest)
		return
	}
	w.mu.Lock()
	w.notes = append(w.notes, n)
	hold := w.holds[n.Execution+"/"+n.Step]
	w.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-r.Context().Done():
		}
	}
}

// Hold keeps the body of a step running until release is called, which may happen repeatedly.
func (w *Witness) Hold(execution, step string) (release func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.holds == nil {
		w.holds = map[string]chan struct{}{}
	}
	hold := make(chan struct{})
	w.holds[execution+"/"+step] = hold
	return sync.OnceFunc(func() { close(hold) })
}

// Notes returns all notes so far, oldest first.
func (w *Witness) Notes() []Note {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.notes)
}

// Runs returns the notes from the body of a step.
func (w *Witness) Runs(execution, step string) []Note {
	return slices.DeleteFunc(w.Notes(), func(n Note) bool { return n.Acknowledged || n.Execution != execution || n.Step != step })
}

// CheckSteps returns an error for each step that ran again after its end was acknowledged.
//
// The order of the notes cannot decide that, because a stalled invocation may reach a step after its
// successor has finished it. Its checkpoint is then refused, and the summary counts the run as late. In the
// current invocation, a repeated step is either acknowledged with a second result or fails the execution.
func CheckSteps(notes []Note) (summary string, err error) {
	type step struct{ execution, name string }
	results := map[step]string{}
	runs := 0
	late := 0
	for _, n := range notes {
		s := step{n.Execution, n.Step}
		switch result, ended := results[s]; {
		case !n.Acknowledged && ended:
			late++
		case !n.Acknowledged:
			runs++
		case ended && result != n.Run:
			err = errors.Join(err, fmt.Errorf("step %s of %s ran again: it was acknowledged as %s and as %s", n.Step, n.Execution, result, n.Run))
		default:
			results[s] = n.Run
		}
	}
	return fmt.Sprintf("%d steps were acknowledged after %d runs; %d runs were late", len(results), runs, late), err
}
