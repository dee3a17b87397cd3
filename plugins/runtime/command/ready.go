package command

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/covey-dev/covey/plugins/runtime/container"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

const (
	// slowStart is when the log first explains what the runtime is waiting for.
	slowStart = 3 * time.Second
	// healthInterval is the pause after a failed health check.
	healthInterval = 100 * time.Millisecond
	// trialTime is how long the server of a new version must stay up.
	trialTime = 500 * time.Millisecond
	// lateListen is how long after a guess the server can still claim its traffic on $PORT.
	lateListen = 5 * time.Minute

	workerAdvice = "If it is a worker without a port, run it as a job (runtime: exec, job: true), from a schedule or a queue trigger"
)

// awaitReady waits until the server listens and passes its health check. The node enforces
// the start timeout.
func (s *server) awaitReady(search *portSearch) error {
	began := time.Now()
	waiting := waitLog{output: os.Stderr}
	for {
		waited := time.Since(began)
		backoff := max(minPollInterval, min(waited/20, maxPollInterval), waited/100)
		at, err := search.wanted()
		if err != nil {
			if other, ok := search.guess(); ok {
				at = other
				err = nil
			} else {
				err = fmt.Errorf("no server is on $PORT (%d): %w; %s", search.port, err, s.portAdvice(search, waited))
			}
		}
		if err == nil {
			s.address.Store(&at)
			backoff = healthInterval
			if err = s.checkHealth(); err == nil {
				if at.Port() != search.port {
					fmt.Fprintf(os.Stderr, "covey: no web server is on $PORT (%d), so requests go to port %d; set PORT=%[2]d in env to start sooner\n", search.port, at.Port())
					go s.preferPort(search)
				}
				return s.settle()
			}
		}
		waiting.explain(time.Since(began), err)
		select {
		case <-s.dead:
			advice := ""
			if s.exitCode() == 0 {
				advice = ". A server must stay in the foreground. " + workerAdvice
			}
			return covey.Errorf("StartFailed", "the server exited with status %d before listening on $PORT%s", s.exitCode(), advice)
		case <-time.After(backoff):
		}
	}
}

// settle keeps a server that opens its port and then fails from replacing a working version.
// An engine needs no pause, because its Ready asks it.
func (s *server) settle() error {
	if !s.web.Trial || s.engine != nil {
		return nil
	}
	select {
	case <-s.dead:
		return covey.Errorf("StartFailed", "the server exited with status %d right after opening its port", s.exitCode())
	case <-time.After(min(trialTime, s.web.StartTimeout/20)):
		return nil
	}
}

// waitLog explains a slow start.
type waitLog struct {
	output io.Writer
	reason string        // the last one that it wrote
	at     time.Duration // when it did
}

// explain writes a reason that has changed. The pauses double, because a health check's output may differ each time.
func (l *waitLog) explain(waited time.Duration, reason error) {
	if text := fmt.Sprint(reason); waited > max(slowStart, 2*l.at) && text != l.reason {
		l.reason = text
		l.at = waited
		fmt.Fprintln(l.output, "covey: still waiting, because", text)
	}
}

// portAdvice names a port that the program has opened instead.
func (s *server) portAdvice(search *portSearch, waited time.Duration) string {
	for _, l := range search.open {
		forPeers := l.String() == s.setup.Env.Get(container.PeerListenVariable)
		if l.Port() != search.port && !forPeers && !strings.Contains(s.api.address(""), fmt.Sprintf(":%d/", l.Port())) {
			return fmt.Sprintf("it listens on %v, so if that is its HTTP port, set PORT=%d in env", l, l.Port())
		}
	}
	if waited < s.web.StartTimeout/3 { // early enough for waitLog to write the change
		return "it may still be starting"
	}
	return "if it has a fixed port, set PORT in env. " + workerAdvice
}

// preferPort corrects a guess if the server opens $PORT after all.
func (s *server) preferPort(search *portSearch) {
	for began := time.Now(); time.Since(began) < lateListen; {
		time.Sleep(max(healthInterval, time.Since(began)/20))
		if at, err := search.wanted(); err == nil {
			s.address.Store(&at)
			fmt.Fprintf(os.Stderr, "covey: requests now go to $PORT (%d); set PORT=%[1]d in env to wait for it\n", at.Port())
			return
		}
	}
}
