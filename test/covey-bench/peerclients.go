package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/test/covey-bench/driver"
)

// taskName names the function, stream, subject, consumer or service that has the task.
const taskName = "task"

// runDriver is the process that submits calls to a system in Go. Its requests go to the servers in turn.
func runDriver(ctx context.Context, system string, servers []string) error {
	open := map[string]func(context.Context, []string) (driver.Client, error){
		"covey": coveyClient, "outbox": outboxClient, "jetstream": jetStreamClient, "restate": restateClient,
	}[system]
	c, err := open(ctx, servers)
	if err != nil {
		return err
	}
	return driver.Serve(ctx, c)
}

func coveyClient(_ context.Context, servers []string) (driver.Client, error) {
	var tasks []*caller.Function[driver.Input, driver.Output]
	for _, address := range servers {
		c, err := caller.New(caller.Config{Addresses: []string{address}})
		if err != nil {
			return driver.Client{}, err
		}
		tasks = append(tasks, caller.NewFunction[driver.Input, driver.Output](c, taskName))
	}
	return driver.Client{
		Submit: func(ctx context.Context, r driver.Request) (err error) {
			task := tasks[r.Number%len(tasks)]
			if r.Batch == 1 {
				_, err = task.Submit(ctx, r.Input, caller.WithGroup(r.Group))
			} else {
				_, err = task.SubmitAll(ctx, slices.Repeat([]caller.Submission[driver.Input]{{Input: r.Input}}, r.Batch), caller.WithGroup(r.Group))
			}
			return err
		},
		Call: func(ctx context.Context, r driver.Request) (driver.Output, error) {
			task := tasks[r.Number%len(tasks)]
			if r.Input.Steps > 0 {
				return task.Invoke(ctx, r.Input)
			}
			receipt, err := task.Submit(ctx, r.Input, caller.WithGroup(r.Group))
			if err != nil {
				return driver.Output{}, err
			}
			return task.Wait(ctx, receipt.ID)
		},
	}, nil
}

func restateClient(_ context.Context, servers []string) (driver.Client, error) {
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1024}}
	return driver.Client{Call: func(ctx context.Context, r driver.Request) (out driver.Output, err error) {
		err = postJSON(ctx, web, "http://"+servers[0]+"/"+taskName+"/run", r.Input, &out)
		return out, err
	}}, nil
}

func postJSON(ctx context.Context, web *http.Client, url string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := web.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return err
	} else if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return json.Unmarshal(body, out)
}

// replyHeader names the subject on which a caller waits. JetStream stores no results, so the worker sends one there.
const replyHeader = "Reply-To"

func connectJetStream(server string) (jetstream.JetStream, error) {
	conn, err := nats.Connect(server)
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn)
}

// jetStreamClient creates the stream, with a replica on each server. Only one caller at a time may wait for results.
func jetStreamClient(ctx context.Context, servers []string) (c driver.Client, err error) {
	streams := make([]jetstream.JetStream, len(servers))
	for i, server := range servers {
		if streams[i], err = connectJetStream(server); err != nil {
			return c, err
		}
	}
	var consumer jetstream.Consumer
	err = await(ctx, time.Minute, func() error { // until the servers have elected a leader
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		stream, err := streams[0].CreateStream(ctx, jetstream.StreamConfig{Name: taskName, Retention: jetstream.WorkQueuePolicy, Replicas: len(servers)})
		if err == nil {
			consumer, err = stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: taskName, MaxAckPending: 2048})
		}
		return err
	})
	if err != nil {
		return c, err
	}
	results, err := streams[0].Conn().SubscribeSync(nats.NewInbox())
	if err != nil {
		return c, err
	}
	publish := func(ctx context.Context, r driver.Request, header nats.Header) error {
		data, err := json.Marshal(r.Input)
		if err == nil {
			_, err = streams[r.Number%len(streams)].PublishMsg(ctx, &nats.Msg{Subject: taskName, Data: data, Header: header})
		}
		return err
	}
	c.Submit = func(ctx context.Context, r driver.Request) error { return publish(ctx, r, nil) }
	c.Call = func(ctx context.Context, r driver.Request) (out driver.Output, _ error) {
		if err := publish(ctx, r, nats.Header{replyHeader: {results.Subject}}); err != nil {
			return out, err
		}
		result, err := results.NextMsgWithContext(ctx)
		if err != nil {
			return out, err
		}
		err = json.Unmarshal(result.Data, &out)
		return out, err
	}
	c.Idle = func(ctx context.Context) (bool, error) {
		info, err := consumer.Info(ctx)
		return err == nil && info.NumPending == 0 && info.NumAckPending == 0, err
	}
	return c, nil
}

// runJetStreamWorker is the process that runs the stream's tasks, until one fails.
func runJetStreamWorker(ctx context.Context, server string) error {
	js, err := connectJetStream(server)
	if err != nil {
		return err
	}
	consumer, err := js.Consumer(ctx, taskName, taskName)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	_, err = consumer.Consume(func(m jetstream.Msg) {
		go func() { // MaxAckPending bounds these, and they end with the process
			if err := runMessage(ctx, js.Conn(), m); err != nil {
				fail(err)
			}
		}()
	})
	if err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

func runMessage(ctx context.Context, conn *nats.Conn, m jetstream.Msg) error {
	var in driver.Input
	if err := json.Unmarshal(m.Data(), &in); err != nil {
		return err
	}
	result, err := json.Marshal(driver.Task(in))
	if err != nil {
		return err
	}
	to := m.Headers().Get(replyHeader)
	if to == "" {
		return m.Ack()
	}
	return errors.Join(m.DoubleAck(ctx), conn.Publish(to, result)) // a caller gets its result once the outcome is stored
}
