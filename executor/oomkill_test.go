package executor

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

// killChild imitates the kernel.
func (f *fakeInstance) killChild(pressure bool) {
	f.set(func() {
		f.kills++
		f.state.OOM = true
		f.state.Pressure = pressure
	})
}

func TestCallFailsIfTheKernelHasKilledOneOfItsProcesses(t *testing.T) {
	for _, c := range []struct {
		name               string
		streamed, pressure bool
		concurrency        int
		wantType, wantText string
	}{
		{name: "at its limit", concurrency: 1, wantType: plugins.TypeOutOfMemory, wantText: "raise --memory"},
		{name: "streamed", streamed: true, concurrency: 1, wantType: plugins.TypeOutOfMemory, wantText: "raise --memory"},
		{name: "on a full node", pressure: true, concurrency: 1, wantType: plugins.TypeMemoryPressure, wantText: "retry"},
		{name: "in a shared process", concurrency: 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFakes(t, withHandler(func(_ context.Context, f *fakeInstance, _ *plugins.Call) (*plugins.Result, error) {
				f.killChild(c.pressure)
				if c.streamed {
					return &plugins.Result{Stream: &fakeStream{Reader: strings.NewReader("0")}}, nil
				}
				return &plugins.Result{Body: []byte("0")}, nil
			}), func(t *testing.T, r *rig) {
				spec := testSpec(func(s *Spec) { s.Concurrency = c.concurrency })
				resp, err := r.Invoke(t.Context(), spec, request("r"))
				if err == nil && c.streamed {
					_, err = io.ReadAll(resp.Stream)
				}
				failure, failed := errors.AsType[*plugins.FunctionError](err)
				if failed != (c.wantType != "") || failed && (failure.Type != c.wantType || !strings.Contains(failure.Message, c.wantText)) {
					t.Errorf("got %v", err)
				}
				<-time.After(time.Second)
				r.wantLogged(t, spec, "has killed 1 of the instance's processes")
			})
		})
	}
}

func TestKillThatAnotherCallClaimsFailsOnlyThatCall(t *testing.T) {
	for name, claimed := range map[string]bool{"claimed": true, "unclaimed": false} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, withHandler(func(_ context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
				if call.RequestID == "neighbour" {
					<-time.After(time.Second)
					return &plugins.Result{Body: call.Body}, nil
				}
				f.killChild(false)
				<-time.After(time.Second + claimWait/2) // the neighbour finishes first
				if claimed {
					return nil, &plugins.FunctionError{Type: "Signal", ExitCode: 128 + int(syscall.SIGKILL)}
				}
				return &plugins.Result{Body: call.Body}, nil
			}), func(t *testing.T, r *rig) {
				spec := testSpec(func(s *Spec) { s.Runtime, s.Concurrency, s.Max, s.Timeout = runtimeinfo.Exec, 2, 1, time.Minute })
				neighbour := r.start(t.Context(), spec, "neighbour")
				<-time.After(claimWait / 4)
				if err := r.call(t.Context(), spec, "hungry"); err == nil {
					t.Error("the call whose process was killed has succeeded")
				}
				if err := <-neighbour; (err == nil) != claimed {
					t.Errorf("its neighbour got %v", err)
				}
			})
		})
	}
}

func TestKillBetweenCallsFailsNoCall(t *testing.T) {
	onFakes(t, nil, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Concurrency = 1 })
		r.mustCall(t, spec)
		r.l.instances()[0].killChild(false)
		r.mustCall(t, spec)
	})
}
