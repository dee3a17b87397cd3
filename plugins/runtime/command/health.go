package command

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// Docker's defaults for HEALTHCHECK.
const (
	healthPeriod, healthTimeout = 30 * time.Second, 30 * time.Second
	healthRetries               = 3
)

// hasHealthCheck reports whether checkHealth does anything.
func (s *server) hasHealthCheck() bool {
	return s.web.Health != "none" && (s.web.Health != "" || len(s.web.Check) > 0)
}

// watchHealth repeats a check until the server exits, and reports changes in the log and in marker, which is
// container.UnhealthyFile. It leaves the server running, and the node decides whether to replace it.
func (s *server) watchHealth(check func() error, log io.Writer, marker *os.File) {
	period := max(cmp.Or(s.web.CheckInterval, healthPeriod), healthInterval)
	retries := max(cmp.Or(s.web.CheckRetries, healthRetries), 1)
	for failures := 0; ; {
		select {
		case <-s.dead:
			return
		case <-time.After(period):
		}
		switch err := check(); {
		case s.stopping.Load():
			return
		case err != nil:
			failures++
			if failures == retries {
				_ = marker.Truncate(1) // the log still tells
				fmt.Fprintln(log, "covey: the instance is unhealthy, because", err)
			}
		default:
			if failures >= retries {
				_ = marker.Truncate(0)
				fmt.Fprintln(log, "covey: the instance is healthy again")
			}
			failures = 0
		}
	}
}

// checkHealth requests the function's health path, or else runs its image's HEALTHCHECK.
func (s *server) checkHealth() error {
	switch {
	case !s.hasHealthCheck():
		return nil
	case s.web.Health == "":
		if err := s.runHealthcheck(); err != nil {
			return fmt.Errorf("the image's HEALTHCHECK fails: %w; `health` in covey.yaml replaces it with a path, or with none", err)
		}
		return nil
	}
	request, err := http.NewRequest(http.MethodGet, "http://"+s.address.Load().String()+"/"+strings.TrimPrefix(s.web.Health, "/"), nil)
	if err != nil {
		return err
	}
	request.Host = cmp.Or(s.web.Host, request.Host)
	response, err := (&http.Transport{DisableKeepAlives: true, ResponseHeaderTimeout: healthTimeout}).RoundTrip(request)
	if err != nil {
		return fmt.Errorf("the health check fails: %w", err)
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("the health check GET %s (Host: %s) returns status %d", s.web.Health, request.Host, response.StatusCode)
	}
	return nil
}

// runHealthcheck runs the image's command with the server's user, directory and environment.
func (s *server) runHealthcheck() error {
	path, err := exec.LookPath(s.web.Check[0])
	if err != nil {
		return err
	}
	said, output, err := os.Pipe()
	if err != nil {
		return err
	}
	defer said.Close()
	timeout := cmp.Or(max(s.web.CheckTimeout, 0), healthTimeout)
	check, err := s.startCheck(path, output, timeout)
	_ = output.Close()
	if err != nil {
		return err
	}
	head := make(chan []byte, 1)
	go func() { // until said is closed
		text, _ := io.ReadAll(io.LimitReader(said, 300)) // the status will do
		head <- text
		_, _ = io.Copy(io.Discard, said)
	}()
	timer := time.AfterFunc(timeout, check.kill)
	check.wait()
	if late := !timer.Stop(); check.status.ExitStatus() == 0 {
		return nil
	} else if late {
		return fmt.Errorf("it takes longer than its timeout of %v", timeout)
	}
	_ = said.SetReadDeadline(time.Now().Add(grace)) // a daemon that it has started may hold the pipe
	return fmt.Errorf("exit status %d, output %q", check.status.ExitStatus(), <-head)
}

// startCheck starts the image's command where it sees the server's processes. reapOrphans gets one that fails to start.
func (s *server) startCheck(path string, output *os.File, timeout time.Duration) (check *process, err error) {
	s.reaping.Lock()
	defer s.reaping.Unlock()
	if s.spawner == nil {
		check, err = s.running.start(&executable{path: path, args: s.web.Check, dir: s.program.dir}, s.apiEnv(""), []uintptr{0, output.Fd(), output.Fd()})
	} else {
		program := s.init
		pid := 0
		program.Path = path
		program.Args = s.web.Check
		if pid, err = s.spawner.Start(&program, output, timeout); err == nil {
			check = s.running.adopt(pid)
		} else if pid != 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		}
	}
	if err == nil {
		s.checking = check.pid
	}
	return check, err
}
