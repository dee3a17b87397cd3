package workerd

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// This file serves the protocol in which the engine's producers send messages.

const (
	queuesSocket = "queues"
	// queueHeader names the queue. The configuration sets it, so a Worker reaches only those that it binds.
	queueHeader = "Covey-Queue"
	// delayHeader holds the binding's default delay in seconds.
	delayHeader = "Covey-Delay"
	// formatAttribute tells the consumer how a message is encoded. JSON and text travel as they are, so that
	// other functions can read and write them, and the rest in Base64.
	formatAttribute = "worker-format"
	// maxBatchBytes covers Cloudflare's 256 KB for a batch, in Base64 and JSON.
	maxBatchBytes = 1 << 20
)

type message struct {
	Body        []byte
	ContentType string
	DelaySecs   *int
}

// formatOf returns the format of a message, whose sender need not be a Worker.
func formatOf(stated, body string) string {
	_, notBase64 := base64.StdEncoding.DecodeString(body)
	switch {
	case (stated == "bytes" || stated == "v8") && notBase64 == nil:
		return stated
	case stated != "text" && json.Valid([]byte(body)):
		return "json"
	}
	return "text"
}

// serveBindings starts the servers that bindings lead to. They run until the process exits.
func (h *host) serveBindings(ctx context.Context) error {
	if h.bundle.Has(Queue) {
		listener, err := net.Listen("unix", h.socket(queuesSocket))
		if err != nil {
			return err
		}
		go func() {
			_ = http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { produce(ctx, w, r) }))
		}()
	}
	return h.serveDatabases()
}

func produce(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBatchBytes))
	batch := struct{ Messages []message }{[]message{{Body: body, ContentType: r.Header.Get("X-Msg-Fmt")}}}
	switch {
	case err != nil:
	case r.URL.Path == "/batch":
		batch.Messages = nil
		err = json.Unmarshal(body, &batch)
	case r.URL.Path != "/message":
		err = fmt.Errorf("a queue of Covey has no %s", r.URL.Path)
	}
	delay, _ := strconv.Atoi(cmp.Or(r.Header.Get("X-Msg-Delay-Secs"), r.Header.Get(delayHeader))) // the engine and the configuration write them
	for _, m := range batch.Messages {
		if err == nil {
			err = send(ctx, covey.Queue(r.Header.Get(queueHeader)), m, time.Duration(*cmp.Or(m.DelaySecs, &delay))*time.Second)
		}
	}
	if err != nil {
		w.Header().Set("CF-Queues-Error-Cause", fmt.Sprintf("%.500q", err.Error()))
		w.Header().Set("CF-Queues-Error-Code", "15000")
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	// Covey does not tell a producer of the backlog.
	_, _ = io.WriteString(w, `{"metadata":{"metrics":{"backlogCount":0,"backlogBytes":0,"oldestMessageTimestamp":0}}}`)
}

func send(ctx context.Context, queue covey.Source, m message, delay time.Duration) error {
	format := cmp.Or(m.ContentType, "v8")
	var payload any
	switch format {
	case "json":
		payload = json.RawMessage(m.Body)
	case "text":
		payload = m.Body
	default:
		payload = base64.StdEncoding.AppendEncode(nil, m.Body)
	}
	_, err := queue.Send(ctx, payload, covey.WithAttribute(formatAttribute, format), covey.WithDelay(delay))
	return err
}
