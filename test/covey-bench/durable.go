package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// lender names a durable bench-handler, and the table through which it lends its checkpoint tokens.
	lender = "lender"
	// stepBytes is the size of a step's result and of an item, and stepsPerRound how many each caller writes.
	stepBytes, stepsPerRound = 100, 100
)

// stepper is one caller, with an execution and an item of its own. Responses update the exported fields.
type stepper struct {
	DurableExecutionArn, CheckpointToken string
	Revision                             uint64

	http            *http.Client
	api, token, key string
}

// durable compares checkpoints with conditional table writes.
func (b *bench) durable(ctx context.Context) error {
	on := b.cluster
	leader, err := on.groupLeader(ctx, "events")
	if err != nil {
		return err
	}
	if _, err := on.client.PutSource(ctx, "default", "table", lender, wire.SourceSpec{}, 0); err != nil {
		return err
	}
	if err := on.deploy(ctx, lender, b.handler(), wire.FunctionSpec{Durable: true, Concurrency: 128, TimeoutMS: 900_000}); err != nil {
		return err
	}
	follower := on.members[(slices.Index(on.members, leader)+1)%len(on.members)]
	return errors.Join(
		b.checkpoints(ctx, "through the leader", 1, leader),
		b.checkpoints(ctx, "through a follower", 1, follower),
		b.checkpoints(ctx, "through all three nodes", b.sized(64), on.members...),
		on.client.DeleteSource(ctx, "default", "table", lender, false), // which ends the invocations
	)
}

// checkpoints adds a row for each kind of write. The two take turns on the same connections.
func (b *bench) checkpoints(ctx context.Context, where string, callers int, through ...*member) error {
	steppers := make([]*stepper, callers)
	for i := range steppers {
		s := &stepper{http: &http.Client{Transport: &http.Transport{}}, api: through[i%len(through)].api, token: b.cluster.token, key: rand.Text()}
		defer s.http.CloseIdleConnections()
		if err := s.borrow(ctx, b.cluster.client); err != nil {
			return fmt.Errorf("start an execution: %w", err)
		}
		steppers[i] = s
	}
	var rates, p50, p99 [2][]float64
	for range b.plan.rounds {
		for i, write := range []func(*stepper, context.Context) error{(*stepper).put, (*stepper).checkpoint} {
			r, err := stepRound(ctx, steppers, write)
			if err != nil {
				return err
			}
			rates[i] = append(rates[i], r.PerSecond())
			p50[i] = append(p50[i], micros(r.P50)/1000)
			p99[i] = append(p99[i], micros(r.P99)/1000)
		}
	}
	for i, name := range []string{"conditional_write", "checkpoint"} {
		b.report.add(row{
			Name: name, Callers: callers, Bytes: stepBytes, Unit: "writes/s", Value: median(rates[i]), Ratio: median(rates[i]) / median(rates[0]),
			p50: median(p50[i]), p99: median(p99[i]), spread: [2]float64{quantile(rates[i], 0), quantile(rates[i], 1)}, note: where,
		})
	}
	return nil
}

// stepRound measures a number of writes and not a duration, so that histories are equally long on every machine.
func stepRound(ctx context.Context, steppers []*stepper, write func(*stepper, context.Context) error) (loadgen.Result, error) {
	took := make([]time.Duration, len(steppers)*stepsPerRound)
	errs := make([]error, len(steppers))
	begun := time.Now()
	var callers sync.WaitGroup
	for i, s := range steppers {
		callers.Go(func() {
			for n := 0; n < stepsPerRound && errs[i] == nil; n++ {
				sent := time.Now()
				errs[i] = write(s, ctx)
				took[i*stepsPerRound+n] = time.Since(sent)
			}
		})
	}
	callers.Wait()
	elapsed := time.Since(begun)
	slices.Sort(took)
	return loadgen.Result{Calls: len(took), Elapsed: elapsed, P50: loadgen.Percentile(took, 0.5), P99: loadgen.Percentile(took, 0.99)}, errors.Join(errs...)
}

// borrow starts an execution, and takes over its token and the item that holds it.
func (s *stepper) borrow(ctx context.Context, cl *client.Client) error {
	header := http.Header{"X-Amz-Invocation-Type": {"Event"}, "X-Amz-Durable-Execution-Name": {s.key}}
	return await(ctx, time.Minute, func() error {
		if err := s.send(ctx, "POST", "/2015-03-31/functions/"+lender+"/invocations", header, "{}"); err != nil {
			return err
		}
		event, revision, err := cl.Item(ctx, "default", lender, s.key)
		s.Revision = revision
		if err != nil {
			return err
		}
		return json.Unmarshal(event, s)
	})
}

func (s *stepper) put(ctx context.Context) error {
	header := http.Header{"If-Match": {fmt.Sprintf(`"%d"`, s.Revision)}, "Content-Type": {"application/octet-stream"}}
	return s.send(ctx, "PUT", "/v1/apps/default/tables/"+lender+"/items/"+s.key, header, strings.Repeat("r", stepBytes))
}

// checkpoint starts and ends a step in one batch, as the SDKs do for a short one.
func (s *stepper) checkpoint(ctx context.Context) error {
	const body = `{"CheckpointToken":%q,"ClientToken":%[2]q,"Updates":[{"Id":%[2]q,"Type":"STEP","Action":"START"},{"Id":%[2]q,"Type":"STEP","Action":"SUCCEED","Payload":%[3]q}]}`
	return s.send(ctx, "POST", "/2025-12-01/durable-executions/"+url.PathEscape(s.DurableExecutionArn)+"/checkpoint", http.Header{},
		fmt.Sprintf(body, s.CheckpointToken, rand.Text(), strings.Repeat("r", stepBytes)))
}

func (s *stepper) send(ctx context.Context, method, path string, header http.Header, body string) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.api+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	req.Header.Set("Authorization", "Bearer "+s.token)
	resp, err := s.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		return fmt.Errorf("%s: %s", resp.Status, text)
	} else if err != nil || len(text) == 0 {
		return err
	}
	return json.Unmarshal(text, s)
}
