package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client/wire"
)

// sendRequest returns the status of a request, or 0. Each pair in header is a name and a value.
func sendRequest(t *testing.T, n *node, line, body string, sign func(*http.Request), header ...string) int {
	method, path, _ := strings.Cut(line, " ")
	r, _ := http.NewRequestWithContext(t.Context(), method, "http://"+n.api+path, strings.NewReader(body))
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	sign(r)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0
	}
	defer func() { _ = resp.Body.Close() }()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode
}

func withBearer(token string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
}

// TestEachChangeIsAuditedOnceWhenTheLeaderDies retries through the next node after a failure.
// It also repeats every tenth change, as if its response had been lost.
func TestEachChangeIsAuditedOnceWhenTheLeaderDies(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	leader := c.leader()
	const changes = 1000
	var next atomic.Int64
	var writers sync.WaitGroup
	halfway := make(chan struct{})
	change := func(i int64, via int) int {
		for giveUp := time.Now().Add(3 * time.Minute); ; via++ {
			status := sendRequest(t, c.nodes[via%3], fmt.Sprint("PUT /v1/apps/shop/sources/topic/t", i%50), fmt.Sprintf(`{"description":"%d"}`, i),
				withBearer(c.token), wire.HeaderRequestID, fmt.Sprintf("%064d", i)) // the longest valid id
			if status/100 == 2 {
				return via
			}
			if time.Now().After(giveUp) {
				t.Errorf("change %d has status %d", i, status)
				return via
			}
			time.Sleep(20 * time.Millisecond) // sleeps between retries
		}
	}
	for via := range 16 {
		writers.Go(func() {
			for i := next.Add(1); i <= changes; i = next.Add(1) {
				if i == changes/2 {
					close(halfway)
				}
				if via = change(i, via); i%10 == 0 {
					via = change(i, via+1)
				}
			}
		})
	}
	<-halfway
	leader.kill()
	t.Logf("killed the leader at change %d", next.Load())
	writers.Wait()
	leader.start()
	for _, n := range c.nodes {
		await(t, formTime, "the audit log of "+n.name, func() error {
			log, err := c.client(n).Audit(t.Context(), wire.AuditQuery{Object: "topic", Outcome: "ok"})
			if err != nil {
				return err
			}
			seen := map[string]bool{}
			for _, r := range log.Items {
				seen[r.RequestID] = true
			}
			if len(log.Items) != changes || len(seen) != changes {
				return fmt.Errorf("%d records of %d changes", len(log.Items), len(seen))
			}
			return nil
		})
	}
}

func TestAuditCoversEveryWayIn(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--trusted-proxies", "127.0.0.1"} })
	n, o := c.nodes[0], operator{t, c.nodes[0].dir}
	create := func(kind, scope, description string) *wire.NewToken {
		token, err := c.client().CreateToken(t.Context(), wire.TokenRequest{Kind: kind, Scopes: []string{scope}, App: "shop", Description: description})
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	ci, key, weak := create(wire.KindAPI, "deploy", "ci"), create(wire.KindAWSKey, "deploy", "key"), create(wire.KindAWSKey, "read", "weak")
	o.do("deploy shop/cart %s --env PASSWORD=hunter2", functionBin)
	o.do("queue create bank/payments")
	o.do("backup create %s --without-secrets", filepath.Join(t.TempDir(), "backup"))
	o.do("node drain node-1")
	c.joinToken()
	signed := func(key *wire.NewToken, service, body string) func(*http.Request) {
		return func(r *http.Request) {
			sigv4test.Signer{ID: key.ID, Secret: key.Secret, Service: service, Hash: "body"}.Sign(r, []byte(body))
		}
	}
	const jobs = `{"QueueUrl":"http://x/000000000000/jobs"}`
	forged := &wire.NewToken{Token: key.Token, Secret: "hunter2"}
	want := []string{
		"anonymous () invoke shop:function/cart denied",
		"local (on node-1) deploy shop:function/cart ok", "local (on node-1) drain :node/", "local (on node-1) create :token/", "local (on node-1) read :backup ok",
	}
	for _, q := range []struct {
		line, body string
		sign       func(*http.Request)
		target     string
		want       string
	}{
		{"PUT /photos", "", signed(key, "s3", ""), "", "(key) put shop:bucket/photos ok"},
		{"PUT /photos/hunter2", "", signed(weak, "s3", ""), "", "(weak) PutObject shop:bucket/photos denied"},
		{"GET /photos/hunter2", "", signed(forged, "s3", ""), "", "anonymous () get shop:bucket/photos denied"},
		{"DELETE /photos", "", signed(key, "s3", ""), "", "(key) delete shop:bucket/photos ok"},
		{"POST /", `{"QueueName":"jobs"}`, signed(key, "sqs", `{"QueueName":"jobs"}`), "CreateQueue", "(key) put shop:queue/jobs ok"},
		{"POST /", jobs, signed(key, "sqs", jobs), "PurgeQueue", "(key) purge shop:queue/jobs ok"},
		{"POST /", jobs, signed(weak, "sqs", jobs), "DeleteQueue", "(weak) DeleteQueue shop:queue/jobs denied"},
		{"POST /2015-03-31/functions/cart/invocations", "", signed(weak, "lambda", ""), "", "(weak) invoke shop:function/cart denied"},
		{"POST /v1/apps/shop/functions/cart/invocations", "", withBearer("hunter2"), "", want[0]},
		{"POST /v1/apps/shop/backlog/queue/jobs/redrive", "", withBearer(ci.Secret), "", "(ci) redrive shop:queue/jobs ok"},
		{"PUT /v1/apps/shop/functions/cart", `{"hunter2":1}`, withBearer(ci.Secret), "", "(ci) deploy shop:function/cart refused"},
		{"DELETE /v1/apps/shop/functions/till", "", withBearer(ci.Secret), "", "(ci) delete shop:function/till refused"},
		{"DELETE /v1/apps/bank/sources/queue/payments", "", withBearer(ci.Secret), "", "(ci) delete bank:queue/payments denied"},
		{"DELETE /v1/tokens/" + ci.Secret, "", withBearer(ci.Secret), "", "(ci) delete :tokens denied"},
		{"GET /v1/apps/" + ci.Secret + "/functions", "", withBearer("hunter2"), "", "anonymous () read :functions denied"},
		{"DELETE /v1/apps/shop/functions/covey_job", "", withBearer("hunter2"), "", "anonymous () delete shop:function/covey_job denied"},
		{"DELETE /v1/apps/bank", "", withBearer(c.token), "", "(first admin token) delete bank:app/bank ok"},
	} {
		header := []string{"X-Forwarded-For", "10.0.0.1, 192.0.2.7"}
		if q.target != "" {
			header = append(header, "X-Amz-Target", "AmazonSQS."+q.target, "Content-Type", "application/x-amz-json-1.0")
		}
		sendRequest(t, n, q.line, q.body, q.sign, header...)
		want = append(want, q.want+" 192.0.2.7")
	}
	read := func(flags string) (lines string) {
		var records []wire.AuditRecord
		text := o.do("cluster audit --since 1d -o json %s", flags)
		if err := json.Unmarshal([]byte(text), &records); err != nil || strings.Contains(text, "hunter2") || strings.Contains(text, ci.Secret) {
			t.Fatalf("the log is malformed or has a secret: %v\n%s", err, text)
		}
		for _, r := range records {
			lines += fmt.Sprintf("%s (%s) %s %s:%s %s %s\n", r.Actor, r.ActorDescription, r.Action, r.App, r.Object, r.Outcome, r.Address)
		}
		return lines
	}
	await(t, 5*time.Second, "all records", func() error {
		log := read("")
		for _, line := range want {
			if !strings.Contains(log, line) {
				return fmt.Errorf("no %q in\n%s", line, log)
			}
		}
		return nil
	})
	t.Log("\n" + o.do("cluster audit"))
	for flags, count := range map[string]int{
		"--actor ci": 5, "--actor " + weak.ID: 3, "--actor ci --outcome denied": 2, "--object queue/jobs": 4, "--object queue/job": 0, "--app bank": 4, "--limit 3": 3,
	} {
		if log := read(flags); strings.Count(log, "\n") != count {
			t.Errorf("%s: want %d records, got\n%s", flags, count, log)
		}
	}
	limited := "--token-file " + filepath.Join(folder(t, "token", ci.Secret), "token")
	if got, want := read(limited), read("--app shop"); got != want {
		t.Errorf("a token for one app sees\n%swant\n%s", got, want)
	}
	o.expect(false, "limited to app shop", "cluster audit --app bank %s", limited)
}
