package compat

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"filippo.io/age"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationFreeze writes the test data of a release. Without -release it discards the data,
// and only shows that a freeze still works and covers every kind of state.
func TestIntegrationFreeze(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "curl")
	testenv.Program(t, "openssl")
	testenv.Program(t, "python3")
	dir := t.TempDir()
	path := filepath.Join(dir, "cluster.zip")
	if !t.Run("write", func(t *testing.T) { writeCluster(t, path) }) {
		return
	}
	useCluster(t, path, withTasks)
	writeRecords(t, dir)
	if *release != "" && !t.Failed() {
		target := filepath.Join("testdata", *release)
		must(t, os.CopyFS(target, os.DirFS(dir))) // it replaces no file
	}
}

func writeCluster(t *testing.T, path string) {
	s, ctx := start(t, frozenAt, nil), t.Context()
	removed := s.cluster.Add()
	must(t, s.RemoveNode(ctx, removed.Config.Name, false, func(wire.Removal) {}))
	_ = removed.AwaitExit() // it reports its removal
	s.fillApp()
	s.publish("stream", "clicks", "one")
	s.skipCounters()
	// The directory then has a snapshot, and log entries that follow it.
	_, snapshot, err := s.node.Cluster().Group().OpenSnapshot(ctx, true)
	must(t, err)
	must(t, snapshot.Close())
	s.fillSettings()
	s.fillInternalTables()
	s.fillEvents()
	s.fillBatch()
	s.fillGroups()
	s.fillProgress()
	s.fillTasks()
	testenv.Poll(t, func() error { return hasEveryKind(s.node.Cluster().View()) })

	identity, err := age.GenerateX25519Identity()
	must(t, err)
	var backup, packed bytes.Buffer
	must(t, errOf(s.Backup(ctx, &backup, identity.Recipient().String())))
	s.node.Stop()

	out := zip.NewWriter(&packed)
	add := func(name string, data []byte) {
		w, err := out.Create(name)
		must(t, err)
		must(t, errOf(w.Write(data)))
	}
	add("backup.tar", backup.Bytes())
	add("identity", []byte(identity.String()))
	add("token", []byte(s.cluster.Token))
	dir := s.node.Config.DataDir
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		// Unpacked code is valid only until the machine restarts, a node writes its runtimes at each start,
		// and the reserve only takes up space.
		if strings.HasPrefix(name, "layers/") || strings.HasPrefix(name, "runtimes/") || entry.Name() == "reserve" {
			return nil
		}
		data := read(t, filepath.Join(dir, name))
		if bytes.Contains(data, []byte(dir)) {
			t.Errorf("%s holds a path of this machine", name)
		}
		add("data/"+name, data)
		return nil
	}))
	must(t, out.Close())
	must(t, os.WriteFile(path, packed.Bytes(), 0o644))
}

func (s *shop) fillApp() {
	t, ctx := s.t, s.t.Context()
	must(t, s.PutSecret(ctx, app, "PASSWORD", []byte("sesame")))
	must(t, errOf(s.CreateDomain(ctx, "shop.example", app)))
	for _, greeting := range []string{"hi", "hello"} {
		s.release(wire.AppSpec{
			Functions: map[string]wire.AppFunction{
				"greet": {FunctionSpec: s.script("#!/bin/sh\necho \"$GREETING $(cat) $PASSWORD\"\n", wire.FunctionSpec{
					Env: map[string]string{"GREETING": greeting}, Secrets: []string{"PASSWORD"}, MinInstances: 1, MaxConcurrency: 8,
				})},
				"allow": {FunctionSpec: s.script("#!/bin/sh\n"+`echo '{"isAuthorized":true}'`, wire.FunctionSpec{
					Permissions: &[]string{"service/ses: call", "bucket/files/*.txt$: get"},
				})},
				"order": {FunctionSpec: s.script(string(read(t, "testdata/order.sh")), wire.FunctionSpec{
					Env: map[string]string{"NOW": frozenAt.Format("20060102T150405Z")}, Durable: true, DurableTimeoutMS: 30 * 24 * 3_600_000,
				})},
			},
			Sources: map[string]wire.AppSource{
				"queue/jobs": {SourceSpec: wire.SourceSpec{Ordered: true}}, "queue/later": {}, "queue/failed": {}, "queue/done": {},
				"stream/clicks": {}, "topic/news": {}, "bus/all": {}, "table/users": {}, "bucket/files": {},
				"table/orders": {SourceSpec: wire.SourceSpec{Key: []string{"id"}, Indexes: []byte(`{"byCustomer":{"key":["customer","total:number"]}}`)}},
			},
			Triggers: map[string]wire.TriggerSpec{
				"web":    {Function: "greet", Route: "POST /greet", Auth: "public"},
				"yearly": {Function: "greet", Schedule: "0 0 1 1 *"},
				"news":   {Function: "greet", Topic: "news", OnSuccess: "queue/done"},
				"exact":  {Function: "greet", Schedule: "30 0 0 1 1 *"},
				"gone":   {Function: "greet", Table: "users", Format: "google", Firestore: "deleted"},
				"rest": {
					Function: "greet", Route: "POST /api/pets", Gateway: "rest", BinaryTypes: []string{"image/*"}, Streaming: true,
					Authorizer: "allow", AuthorizerStage: "prod", AuthorizerPrefix: "/api", AuthorizerKeyCheck: "allow",
				},
			},
		})
	}
	must(t, errOf(s.PutAlias(ctx, app, "greet", "old", wire.AliasChange{Version: 1}, 0)))
	s.deployGone()
	must(t, s.DeleteFunction(ctx, app, "gone"))
}

// skipCounters makes the event store's counters jump, as a recovery does. That leaves a gap in each stream.
func (s *shop) skipCounters() {
	s.node.Stop()
	must(s.t, os.WriteFile(filepath.Join(s.node.Config.DataDir, "raft", "events", "skip"), nil, 0o600))
	s.node.Start()
	s.cluster.AwaitVoters(1)
}

func (s *shop) fillSettings() {
	t, ctx := s.t, s.t.Context()
	must(t, s.PutLimits(ctx, app, wire.Limits{MaxFunctions: 17}, 0))
	must(t, s.PutNetworkRules(ctx, wire.NetworkRules{Private: []string{"10.1.0.0/16"}}))
	must(t, s.PutGrant(ctx, wire.Grant{App: app, To: "office", Permissions: []string{"function/greet: invoke", "bucket/files/*.txt$: get"}}))
	must(t, s.PutConnection(ctx, app, "hook", wire.ConnectionSpec{URL: "https://hook.example/secret"}))
	must(t, s.PutConnection(ctx, app, "aws", wire.ConnectionSpec{
		URL: "aws://eu-west-1", Service: []string{"ses"}, Endpoint: "http://aws.example", AccessKeyID: "FROZEN", SecretAccessKey: "sesame",
	}))
	must(t, errOf(s.CreateToken(ctx, wire.TokenRequest{Kind: "aws-key", App: app, Scopes: []string{"invoke"}, Description: "uploader"})))
	must(t, s.RecordBackup(ctx, wire.SavedBackup{Location: "earlier.tar", Started: frozenAt, Bytes: 1}))
}

// fillInternalTables proposes the rows that would otherwise need an hour, an ACME server or an interpreter.
func (s *shop) fillInternalTables() {
	t, ctx, c := s.t, s.t.Context(), s.node.Cluster()
	must(t, c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_RecordUsage{RecordUsage: &clusterpb.RecordUsage{
		Node: string(c.ID()), Boot: c.Boot(), Seq: 1, HourUnixMs: frozenAt.Add(-time.Hour).UnixMilli(),
		Usage: []*clusterpb.Usage{{App: app, Function: "greet", Invocations: 4711}},
	}}}))

	sealed, err := pki.Seal(c.KEK().Keys()[0], "account", []byte("private key"))
	must(t, err)
	must(t, c.Submit(ctx, state.Put(&clusterpb.Sealed{Name: "account", Value: sealed})))

	var empty bytes.Buffer
	must(t, tar.NewWriter(&empty).Close())
	config, layer := s.upload(`{"os":"linux","architecture":"amd64"}`), s.upload(empty.String())
	must(t, c.Submit(ctx, state.Put(&clusterpb.Runtime{Name: "python3.13", Current: &clusterpb.RuntimeImage{
		Version: "3.13.1", Artifacts: []*clusterpb.Artifact{{
			Os: "linux", Arch: "amd64", Digest: config.Digest, Size: config.Size,
			Image: &clusterpb.Image{Reference: "python", Layers: []*clusterpb.Blob{{Digest: layer.Digest, Size: layer.Size}}},
		}},
	}})))

	code := s.script("", wire.FunctionSpec{}).Artifacts[0]
	for _, runtime := range []string{"lambda", "workerd", "azure"} {
		must(t, c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{
			App: "office", Name: runtime, Config: state.WithDefaults(&clusterpb.VersionConfig{
				Runtime: runtime, Handler: "python", Preload: runtime == "lambda", SingleVersion: runtime == "workerd", StateBucket: runtime + "-state",
				Artifacts: []*clusterpb.Artifact{{Digest: code.Digest, Size: code.Size}},
			}),
		}}}))
	}
}

func (s *shop) fillEvents() {
	t, ctx := s.t, s.t.Context()
	s.importOrder("a", 100)
	s.importOrder("b", -5)
	s.publish("queue", "jobs", "first", large)
	s.publish("stream", "clicks", "two")
	must(t, errOf(s.Publish(ctx, app, "queue", "later", delayed())))
	s.publish("queue", "failed", "poison")
	must(t, s.Settle(ctx, app, "failed", wire.Settlement{Lease: s.receive("failed").Lease, Verdict: "dead", Reason: "unreadable"}))
	must(t, errOf(s.PauseTrigger(ctx, app, "news")))
	s.publish("topic", "news", "headline")

	must(t, errOf(s.PutItem(ctx, app, "users", "ann", []byte("admin"), client.ItemWrite{})))
	must(t, errOf(s.PutItem(ctx, app, "users", "bob", []byte("guest"), client.ItemWrite{TTL: 240 * time.Hour})))
	for key, data := range objects() {
		must(t, s.PutObject(ctx, app, "files", key, "text/plain", opener(data), int64(len(data))))
	}

	id, err := s.InvokeAsync(ctx, &client.Call{App: app, Function: "greet", RequestID: "async-1", Body: []byte("later")}, client.AsyncOptions{})
	must(t, err)
	must(t, errOf(s.WaitInvocation(ctx, app, id)))
	must(t, errOf(s.Submit(ctx, &client.Call{App: app, Function: "greet", RequestID: "delayed"}, client.AsyncOptions{Delay: 72 * time.Hour})))
	must(t, errOf(s.Submit(ctx, &client.Call{App: app, Function: "order", Execution: "order-1", Body: []byte("{}")}, client.AsyncOptions{})))
	s.awaitExecution("waits for its timer and its callback", func(x *wire.ExecutionDetail) bool {
		return len(x.Waiting) == 2 && x.Invocation == ""
	})
}

// fillBatch leaves a package of several parts, with waiting calls whose data goes by reference, and a token for rented machines.
func (s *shop) fillBatch() {
	t, ctx := s.t, s.t.Context()
	must(t, errOf(s.CreateJoinToken(ctx, wire.JoinTokenRequest{Ephemeral: true, TTLMS: 30 * 24 * 3_600_000})))
	spec := s.script("#!/bin/sh\necho \"$(cat one two) $(wc -c)\"\n", wire.FunctionSpec{Rate: 20.5})
	for _, name := range []string{"one", "two"} {
		var part bytes.Buffer
		must(t, archive.PackFile(&part, name, strings.NewReader(name), false))
		spec.Artifacts[0].Parts = append(spec.Artifacts[0].Parts, s.upload(part.String()))
	}
	must(t, errOf(s.Deploy(ctx, app, "count", wire.DeployRequest{FunctionSpec: spec, NoCheck: true})))
	const paused = `{"function":"count","async":true,"paused":true,"max_age_ms":2592000000,"per_group_max_concurrency":1,"per_group_rate":50}`
	if status, response := s.send(s.node, "PUT /v1/apps/shop/triggers/calls", paused); status >= 300 {
		t.Fatal(response)
	}
	must(t, errOf(s.SubmitInvocations(ctx, app, "count", wire.Submissions{Key: "key", Calls: []wire.Submission{{
		ID: "object", Input: &wire.ObjectRef{Bucket: "files", Key: "dir/large.txt"}, Output: &wire.ObjectRef{Bucket: "files", Key: "out"},
	}}})))
	call := &client.Call{App: app, Function: "count", RequestID: "pieces", Body: make([]byte, 7_000_000)}
	must(t, errOf(s.InvokeAsync(ctx, call, client.AsyncOptions{})))
}

// fillGroups leaves a group with calls in every state but running. Two wait behind the trigger of fillBatch.
func (s *shop) fillGroups() {
	t, ctx := s.t, s.t.Context()
	submit := func(function, id string, options client.AsyncOptions) {
		options.Group = "acme"
		must(t, errOf(s.Submit(ctx, &client.Call{App: app, Function: function, RequestID: id}, options)))
	}
	submit("greet", "acme-done", client.AsyncOptions{})
	must(t, errOf(s.WaitGroup(ctx, app, "acme")))
	submit("count", "acme-urgent", client.AsyncOptions{Priority: wire.PriorityHigh})
	submit("count", "acme-draft-1", client.AsyncOptions{Key: "draft", Replace: true})
	submit("count", "acme-draft-2", client.AsyncOptions{Key: "draft", Replace: true})
	must(t, errOf(s.PutSource(ctx, app, "queue", "mail", wire.SourceSpec{}, 0)))
	for _, e := range []wire.Event{{Text: "bad", Group: "acme"}, {Text: "low", Group: "acme", Priority: wire.PriorityLow}, {Text: "plain"}} {
		must(t, errOf(s.Publish(ctx, app, "queue", "mail", wire.Publication{Event: e})))
	}
	must(t, s.Settle(ctx, app, "mail", wire.Settlement{Lease: s.receive("mail").Lease, Verdict: "dead"}))
}

// fillProgress leaves an app with a failed call that has reported its progress, and a public folder with a waived file.
func (s *shop) fillProgress() {
	t, ctx := s.t, s.t.Context()
	var code bytes.Buffer
	must(t, archive.Pack(&code, fstest.MapFS{
		"main.py":           {Data: []byte("import covey\ndef handler(event, context):\n    covey.progress({'page': 7})\n    raise ValueError('no rows')\n")},
		"public/schema.sql": {Data: []byte("CREATE TABLE waived (id int);\n")},
		"public/dump.sql":   {Data: []byte("CREATE TABLE private (id int);\n")},
	}, archive.Options{}))
	blob := s.uploadFor("press", code.String())
	must(t, errOf(s.Deploy(ctx, "press", "print", wire.DeployRequest{NoCheck: true, FunctionSpec: wire.FunctionSpec{
		Runtime: "python", Handler: "main.handler", MinSandbox: "none", Publish: []string{"public/schema.sql"},
		Artifacts: []wire.Artifact{{Digest: blob.Digest, Size: blob.Size}},
	}})))
	for name, spec := range map[string]string{
		"calls": `{"function":"print","async":true,"attempts":1}`,
		"site":  `{"function":"print","route":"GET /site/{path...}","auth":"public","static_dir":"public"}`,
	} {
		if status, response := s.send(s.node, "PUT /v1/apps/press/triggers/"+name, spec); status >= 300 {
			t.Fatal(response)
		}
	}
	call := &client.Call{App: "press", Function: "print", RequestID: "jammed", Body: []byte("{}")}
	must(t, errOf(s.Submit(ctx, call, client.AsyncOptions{Group: "daily", Priority: wire.PriorityLow, OrderKey: "tray", Key: "issue-1"})))
	must(t, errOf(s.WaitInvocation(ctx, "press", "jammed")))
	must(t, errOf(s.PauseTrigger(ctx, "press", "calls")))
}

// fillTasks leaves an app with tasks, an outbox, schedules, a unique call and a call that follows a group.
func (s *shop) fillTasks() {
	t, ctx, c := s.t, s.t.Context(), s.node.Cluster()
	var code bytes.Buffer
	must(t, archive.Pack(&code, fstest.MapFS{"tasks.py": {Data: []byte(
		"import covey\n@covey.task(attempts=7)\ndef grind(n: int): ...\n@covey.task\ndef pack(): ...\n",
	)}}, archive.Options{}))
	blob := s.uploadFor("mill", code.String())
	must(t, errOf(s.Deploy(ctx, "mill", "worker", wire.DeployRequest{FunctionSpec: wire.FunctionSpec{
		Runtime: "python", Handler: "tasks", MinSandbox: "none", Artifacts: []wire.Artifact{{Digest: blob.Digest, Size: blob.Size}},
		TaskDefaults: wire.TaskSettings{TimeoutMS: 47_000}, Tasks: map[string]wire.TaskSettings{"pack": {Priority: wire.PriorityHigh}},
	}})))
	must(t, c.Submit(ctx, state.Put(&clusterpb.Connection{App: "mill", Name: "db", Url: "postgres://covey@127.0.0.1:1/mill", Paused: true})))
	must(t, c.Submit(ctx, state.Put(&clusterpb.Source{Kind: "outbox", App: "mill", Name: "main", Connection: "db", Tasks: []string{"grind"}})))
	grind := &client.Call{App: "mill", Function: "grind", RequestID: "rye", Body: []byte(`{"n":1}`)}
	must(t, errOf(s.Submit(ctx, grind, client.AsyncOptions{Group: "harvest", Unique: "stone", Delay: 100 * 24 * time.Hour})))
	pack := &client.Call{App: "mill", Function: "pack", RequestID: "sacks", Body: []byte("{}")}
	must(t, errOf(s.Submit(ctx, pack, client.AsyncOptions{Group: "harvest", After: "harvest", Delay: 200 * 24 * time.Hour})))
	for key, cron := range map[string]string{"daily": "0 7 * * *", "yearly": "0 0 1 1 *"} {
		spec := wire.ScheduleSpec{Key: key, Cron: cron, Zone: "Europe/Berlin", Body: []byte(`{"n":2}`), Group: "farm"}
		must(t, errOf(s.PutSchedule(ctx, "mill", "grind", spec)))
	}
}

// hasEveryKind checks that the state has a row of each kind that a snapshot can hold.
func hasEveryKind(view *state.View) error {
	var snapshot bytes.Buffer
	if err := view.Snapshot(&snapshot); err != nil {
		return err
	}
	found := map[protoreflect.FullName]bool{}
	for snapshot.Len() > 0 {
		record := new(clusterpb.SnapshotRecord)
		if err := protodelim.UnmarshalFrom(&snapshot, record); err != nil {
			return err
		}
		for _, m := range []proto.Message{record, record.GetResource()} {
			for field := range m.ProtoReflect().Range {
				found[field.FullName()] = true
			}
		}
	}
	var missing []error
	for _, m := range []proto.Message{new(clusterpb.SnapshotRecord), new(clusterpb.Resource)} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if name := fields.Get(i).FullName(); !found[name] {
				missing = append(missing, fmt.Errorf("the cluster has no %s; create one in writeCluster", name))
			}
		}
	}
	return errors.Join(missing...)
}
