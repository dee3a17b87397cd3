package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// azureKey opens the functions of the benchmark's function apps.
const azureKey = "bench"

// instanceCost is what one instance of an app achieves and takes.
type instanceCost struct {
	perSecond, cpuUS float64
	idle             float64 // KiB, of all the node's child processes
}

// azureSteps compares a function app in each language with a web app in the same.
func (b *bench) azureSteps() (steps []step) {
	for i, function := range []app{
		{name: "azure-node", title: "Function app in Node.js", azure: true},
		{name: "azure-python", title: "Function app in Python", azure: true},
	} {
		plain := apps()[i]
		steps = append(steps, step{name: "azure " + plain.name, nodes: noNodes, run: func(ctx context.Context) error {
			var floor instanceCost
			for _, a := range []app{plain, function} {
				cost, err := b.measureInstance(ctx, a)
				if err != nil {
					return fmt.Errorf("%s: %w", a.title, err)
				}
				cells := []cell{{"calls/s", number(cost.perSecond)}, {"CPU per call", in("µs")(cost.cpuUS)}, {"idle memory", mebibytes(cost.idle)}}
				if a.azure {
					cells = append(cells, cell{"ratio", number(cost.perSecond / floor.perSecond)}, cell{"more memory", fmt.Sprintf("%+.0f MiB", (cost.idle-floor.idle)/1024)})
				}
				floor = cost
				b.report.add(row{Name: a.title, Value: cost.perSecond, Unit: "calls/s", CPUUS: cost.cpuUS, Cells: cells})
			}
			return nil
		}})
	}
	return steps
}

// measureInstance runs one instance of an app on a fresh node. Its rate is that of the best round.
func (b *bench) measureInstance(ctx context.Context, a app) (cost instanceCost, err error) {
	a.settings = "maxInstances: 1\n"
	if err := a.assemble(ctx, b.dir); err != nil {
		return cost, err
	}
	path := "/hello"
	if a.azure {
		path = "/api/hello?code=" + azureKey
	}
	err = b.serve(ctx, a, onCovey, func(s *server) error {
		if _, err := s.callInTurn(ctx, path, 10); err != nil {
			return err
		}
		pause(ctx, b.plan.idleWindow)
		for _, pid := range descendants(s.pids[0]) {
			pss, _ := memory(pid)
			cost.idle += pss
		}
		load := s.get(path)
		load.Callers = 64
		load.Duration = max(3*b.plan.each, 2*time.Second)
		for range 1 + b.plan.rounds { // the first warms the interpreter up
			before := s.cpu()
			r, err := loadgen.Run(ctx, load)
			if err := errors.Join(err, r.FirstError); err != nil {
				return err
			} else if r.PerSecond() > cost.perSecond {
				cost.perSecond = r.PerSecond()
				cost.cpuUS = micros(s.cpu()-before) / float64(r.Calls)
			}
		}
		return nil
	})
	return cost, err
}
