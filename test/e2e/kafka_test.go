package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	lambda "github.com/aws/aws-lambda-go/events"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/kafkatest"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// kafkaWait only detects a hang.
const kafkaWait = 5 * time.Minute

// relaySource is a function that lets the test see and answer each of its calls.
const relaySource = `import http.client, json, os
def handler(event, context):
    test = http.client.HTTPConnection(os.environ["TEST"])
    test.request("POST", "/", json.dumps({"Node": context.node, "Event": event, "Type": context.content_type, "Attributes": dict(context.attributes)}))
    return json.load(test.getresponse())
`

// relayed is one call of that function.
type relayed struct {
	Node, Type string
	Event      json.RawMessage
	Attributes map[string]string
}

// kafkaRig is a broker and a cluster with the connection "k" to it.
type kafkaRig struct {
	*cluster
	dir                                    string
	plain, controller, sasl, tls, hiddenAt string
	broker                                 *exec.Cmd
	kafka                                  *kgo.Client
	admin                                  *kadm.Client
	api                                    *client.Client
	answer                                 atomic.Pointer[func(context.Context, relayed) any]
}

func TestIntegrationKafka(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Dependency(t, "kafka")
	testenv.Program(t, "java")
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "openssl")
	k := &kafkaRig{dir: t.TempDir()}
	for _, address := range []*string{&k.plain, &k.controller, &k.sasl, &k.tls, &k.hiddenAt} {
		*address = loopback.Address(t)
	}
	shell(t, `cd "$1"; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=kafka \
		-addext subjectAltName=IP:"$2" -keyout key.pem -out cert.pem; cat key.pem cert.pem >both.pem`, k.dir, strings.Split(k.tls, ":")[0])
	k.startBroker(t)
	t.Cleanup(func() {
		if k.stopBroker(syscall.SIGKILL); t.Failed() {
			t.Logf("end of Kafka's log:\n%s", tail(k.dir+"/log", 4<<10))
		}
	})
	k.cluster = newClusterWith(t, 3, func(int) []string { return []string{"--runtimes", "python"} })
	k.api = k.client(k.nodes[0])
	var err error
	if k.kafka, err = kgo.NewClient(kgo.SeedBrokers(k.plain), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.kafka.Close)
	k.admin = kadm.NewClient(k.kafka)

	relay := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var call relayed
		if body, err := io.ReadAll(r.Body); err == nil && json.Unmarshal(body, &call) == nil {
			_ = json.NewEncoder(w).Encode((*k.answer.Load())(r.Context(), call))
		}
	}))
	t.Cleanup(func() { relay.CloseClientConnections(); relay.Close() })
	k.succeed(t, approveLoopback)
	k.succeed(t, "deploy relay %s --runtime python --env TEST=%s --set network=%[2]s", folder(t, "main.py", relaySource, "covey.yaml", "{timeout: 15m, idleTTL: 5s, concurrency: 4}"), relay.Listener.Addr())
	k.succeed(t, "connection create k kafka://%s", k.plain)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"connections", k.connections},
		{"lambda event", k.lambdaEvent},
		{"backed stream", k.backedStream},
		{"hostile records", k.hostileRecords},
		{"stuck partition", k.stuckPartition},
		{"console", k.console},
		{"positions", k.positions},
		{"permissions", k.permissions},
		{"conformance", func(t *testing.T) { conform(t, k.cluster, k.source()) }},
		{"faults", k.faults}, // this one kills a node
	} {
		t.Run(step.name, step.run)
	}
	if testenv.Soak() {
		t.Run("leaderless partition", k.leaderlessPartition)
	}
}

func (k *kafkaRig) startBroker(t *testing.T) {
	listeners := fmt.Sprintf("PLAINTEXT://%s,CONTROLLER://%s,SASL://%s,SSL://%s,HIDDEN://", k.plain, k.controller, k.sasl, k.tls)
	const jaas = "listener.name.sasl.%s.sasl.jaas.config=org.apache.kafka.common.security.%s required %s;"
	cmd, err := kafkatest.Command(k.dir, k.plain, k.controller, "listeners="+listeners+k.hiddenAt, "advertised.listeners="+listeners+"127.0.0.1:1",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT,SSL:SSL,HIDDEN:PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", fmt.Sprintf(jaas, "plain", "plain.PlainLoginModule", `user_pat="wren"`),
		fmt.Sprintf(jaas, "scram-sha-256", "scram.ScramLoginModule", ""), fmt.Sprintf(jaas, "scram-sha-512", "scram.ScramLoginModule", ""),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"ssl.client.auth=required", "ssl.keystore.type=PEM", "ssl.keystore.location="+k.dir+"/both.pem", "ssl.truststore.type=PEM", "ssl.truststore.location="+k.dir+"/cert.pem")
	if err != nil {
		t.Fatal(err)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := errors.Join(startProcess(cmd), cmd.Stdout.(io.Closer).Close()); err != nil {
		t.Fatal(err)
	}
	k.broker = cmd
}

func (k *kafkaRig) stopBroker(s syscall.Signal) {
	_ = k.broker.Process.Signal(s)
	_ = k.broker.Wait()
}

// shows runs a command until its output or its error has the wanted text. Commands that reach
// Kafka have time limits, which an overloaded machine may exceed.
func (k *kafkaRig) shows(t *testing.T, succeed bool, want, format string, args ...any) {
	t.Helper()
	testenv.Within(t, kafkaWait, "the command shows "+want, func() error {
		out, err := covey(append(strings.Fields(fmt.Sprintf(format, args...)), "--data-dir", k.nodes[0].dir)...)
		if (err == nil) != succeed || !strings.Contains(fmt.Sprint(out, err), want) {
			return errors.Join(errors.New(out), err)
		}

		return nil
	})
}

func (k *kafkaRig) succeed(t *testing.T, format string, args ...any) {
	t.Helper()
	k.shows(t, true, "", format, args...)
}

// topic creates a topic, or adds partitions to it.
func (k *kafkaRig) topic(t *testing.T, name string, partitions int32) {
	t.Helper()
	testenv.Within(t, kafkaWait, "the topic exists", func() error {
		_, _ = k.admin.CreateTopic(t.Context(), partitions, 1, nil, name) // an earlier attempt may have succeeded
		ends, err := k.admin.ListEndOffsets(t.Context(), name)
		if err == nil && len(ends[name]) < int(partitions) {
			_, err = k.admin.UpdatePartitions(t.Context(), int(partitions), name)
			return errors.Join(errors.New("it has too few partitions"), err)
		}
		return errors.Join(err, ends.Error())
	})
}

func (k *kafkaRig) produce(t *testing.T, records ...*kgo.Record) {
	t.Helper()
	k.produceWith(t, k.kafka, records...)
}

func (k *kafkaRig) produceWith(t *testing.T, writer *kgo.Client, records ...*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), kafkaWait)
	defer cancel()
	if err := writer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// handle sets the function's behavior. The handler runs concurrently.
func (k *kafkaRig) handle(answer func(context.Context, relayed) any) { k.answer.Store(&answer) }

// lags waits until a trigger has the given lag, and returns its group.
func (k *kafkaRig) lags(t *testing.T, trigger string, lag uint64) (group string) {
	t.Helper()
	testenv.Within(t, testenv.Size(kafkaWait, 4*kafkaWait), fmt.Sprintf("%s has a lag of %d", trigger, lag), func() error {
		all, err := k.api.Connections(t.Context(), "default")
		for _, c := range all {
			for _, f := range c.UsedBy {
				if group = f.Group; f.Name == "trigger/default/"+trigger && f.Lag == lag && f.Error == "" {
					return nil
				}
			}
		}
		return errors.Join(fmt.Errorf("%+v", all), err)
	})
	return group
}

// exports waits until a node, which is the leader, has a line among its metrics.
func (k *kafkaRig) exports(t *testing.T, line string) {
	t.Helper()
	testenv.Within(t, kafkaWait, "the metrics show "+line, func() error {
		for _, n := range k.nodes {
			if strings.Contains(k.page(t, n, "/metrics"), line+"\n") {
				return nil
			}
		}
		return errors.New("no node has it")
	})
}

// page returns what a node answers, or nothing if it is down.
func (k *kafkaRig) page(t *testing.T, n *node, path string) string {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.api+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+k.token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return ""
	}
	defer func() { _ = resp.Body.Close() }()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

// shares waits until the members of a group have these numbers of partitions.
func (k *kafkaRig) shares(t *testing.T, group string, want ...int) {
	t.Helper()
	testenv.Within(t, kafkaWait, fmt.Sprint("the nodes have partitions ", want), func() error {
		groups, err := k.admin.DescribeGroups(t.Context(), group)
		var got []int
		for _, m := range groups[group].Members {
			n := 0
			if assigned, ok := m.Assigned.AsConsumer(); ok && len(assigned.Topics) > 0 {
				n = len(assigned.Topics[0].Partitions)
			}
			got = append(got, n)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return errors.Join(fmt.Errorf("they have %v", got), err)
		}
		return nil
	})
}

func failures(ids ...any) any {
	list := []any{}
	for _, id := range ids {
		list = append(list, map[string]any{"itemIdentifier": id})
	}
	return map[string]any{"batchItemFailures": list}
}

// nextCall returns the next call that a handler has sent to calls.
func nextCall(t *testing.T, calls chan relayed) relayed {
	t.Helper()
	select {
	case call := <-calls:
		return call
	case <-time.After(kafkaWait):
		t.Fatal("the function was not called")
		return relayed{}
	}
}

func (k *kafkaRig) connections(t *testing.T) {
	for user, mechanism := range map[string]kadm.ScramMechanism{"sam": kadm.ScramSha256, "sue": kadm.ScramSha512} {
		testenv.Within(t, kafkaWait, "the user exists", func() error {
			altered, err := k.admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: user, Mechanism: mechanism, Iterations: 4096, Password: "wren"}})
			return errors.Join(err, altered.Error())
		})
	}
	files := folder(t, "good", "wren", "bad", "crow")
	for name, file := range map[string]string{"GOOD": files + "/good", "BAD": files + "/bad", "KEY": k.dir + "/key.pem"} {
		k.succeed(t, "secret set %s --from-file %s", name, file)
	}
	trusting := "kafka+tls://" + k.tls + " --server-ca " + k.dir + "/cert.pem"
	for args, want := range map[string]string{
		"kafka://sam@" + k.sasl + " --password-secret GOOD":                 "",
		"kafka://sue@" + k.sasl + " --password-secret GOOD":                 "",
		"kafka://pat@" + k.sasl + "?mechanism=plain --password-secret GOOD": "",
		trusting + " --key-secret KEY --client-cert " + k.dir + "/cert.pem": "",
		"kafka://pat@" + k.sasl + " --password-secret GOOD":                 "PLAIN needs ?mechanism=plain",
		"kafka://sam@" + k.sasl + " --password-secret BAD":                  "check the user in the URL and the password",
		"kafka://sam@" + k.plain + " --password-secret GOOD":                "the listener has no SASL",
		"kafka://" + k.sasl:              "or a user (kafka://USER@HOST",
		"kafka://" + k.tls:               "may want TLS",
		"kafka+tls://" + k.plain:         "use kafka:// if the listener has no TLS",
		"kafka+tls://" + k.tls:           "CA with --server-ca",
		trusting:                         "--client-cert",
		"kafka://127.0.0.1:1":            "check the address",
		"kafka://" + k.hiddenAt:          "advertises 127.0.0.1:1",
		"kafka://" + k.plain + "?acks=0": `no parameter "acks"`,
	} {
		k.shows(t, want == "", want, "connection create other --replace %s", args)
	}
	k.succeed(t, "connection delete other --yes")
	k.shows(t, false, `has no topic "nowhere"`, "trigger create lost relay --kafka k/nowhere")
	k.succeed(t, "deploy nightly %s --runtime python", folder(t, "main.py", relaySource, "covey.yaml", "{job: true}"))
	k.shows(t, false, "starting a job from kafka is not supported", "trigger create lost nightly --kafka k/nowhere")
	k.succeed(t, "function delete nightly --yes")
}

func (k *kafkaRig) lambdaEvent(t *testing.T) {
	k.topic(t, "orders", 1)
	k.produce(t, &kgo.Record{Topic: "orders", Value: []byte("before the start"), Timestamp: time.Now().Add(-time.Hour)})
	calls := make(chan relayed, 100) // never blocks
	var fixed atomic.Bool
	k.handle(func(_ context.Context, call relayed) any {
		if calls <- call; !fixed.Load() && strings.Contains(string(call.Event), `"offset": 2`) {
			return failures(map[string]any{"partition": "orders-0", "offset": 2})
		}
		return nil
	})
	k.succeed(t, "trigger create orders relay --kafka k/orders --set format=lambda --batch 2 --set window=1s --set maxConcurrency=2 --attempts 2 --set minBackoff=10ms --set paused=true")
	at := time.Now().Add(time.Minute).Truncate(time.Millisecond)
	k.produce(t,
		&kgo.Record{Topic: "orders", Key: []byte{255}, Value: []byte("first"), Timestamp: at, Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{1, 200}}, {Key: "h", Value: []byte("2")}}},
		&kgo.Record{Topic: "orders", Key: []byte("gone"), Timestamp: at})
	group := k.lags(t, "orders", 2)
	k.shows(t, false, "replay is not supported", "trigger replay orders")
	k.succeed(t, "trigger resume orders")
	want := []lambda.KafkaRecord{
		{Offset: 1, Key: "/w==", Value: "Zmlyc3Q=", Headers: []map[string]lambda.JSONNumberBytes{{"h": {1, 200}}, {"h": []byte("2")}}},
		{Offset: 2, Key: "Z29uZQ==", Headers: []map[string]lambda.JSONNumberBytes{}},
	}
	for i := range want {
		want[i].Topic, want[i].TimestampType, want[i].Timestamp.Time = "orders", "CREATE_TIME", time.UnixMilli(at.UnixMilli())
	}
	receive := func(want []lambda.KafkaRecord) {
		t.Helper()
		for { // a rebalance may repeat an earlier call
			var got lambda.KafkaEvent
			call := nextCall(t, calls)
			err := json.Unmarshal(call.Event, &got)
			if err == nil && got.EventSource == "SelfManagedKafka" && reflect.DeepEqual(got.Records["orders-0"], want) {
				return
			}
			t.Logf("got %s, %v; waiting for %+v", call.Event, err, want)
		}
	}
	receive(want)
	receive(want[1:])
	k.lags(t, "orders", 0)
	k.shows(t, true, "orders-0-2", "dlq list trigger/orders")
	fixed.Store(true)
	for len(calls) > 0 { // repeats after a rebalance
		<-calls
	}
	k.succeed(t, "trigger create orders relay --kafka k/orders --replace --set format=lambda --set maxConcurrency=1")
	k.succeed(t, "dlq redrive trigger/orders")
	receive(want[1:])

	// Only one node fits within the limit, and it skips aborted records.
	k.topic(t, "orders", 3)
	writer, err := kgo.NewClient(kgo.SeedBrokers(k.plain), kgo.TransactionalID("writer"), kgo.TransactionTimeout(kafkaWait), kgo.RetryTimeout(kafkaWait), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	k.succeed(t, "trigger create orders relay --kafka k/orders --replace --set maxConcurrency=1")
	k.shares(t, group, 0, 0, 3)
	for _, commit := range []bool{false, true} {
		record := &kgo.Record{Topic: "orders", Partition: 2, Value: fmt.Append(nil, commit)}
		if err := errors.Join(writer.BeginTransaction(), writer.ProduceSync(t.Context(), record).FirstErr(), writer.EndTransaction(t.Context(), kgo.TransactionEndTry(commit))); err != nil {
			t.Fatal(err)
		}
	}
	for event := ""; event != "true"; {
		if event = string(nextCall(t, calls).Event); event == "false" {
			t.Error("the function got an aborted record")
		}
	}
	k.lags(t, "orders", 0)
	k.succeed(t, "trigger delete orders --yes")
	testenv.Within(t, kafkaWait, "the group is deleted", func() error {
		groups, err := k.admin.ListGroups(t.Context())
		if _, exists := groups[group]; exists {
			return errors.New("it exists")
		}
		return err
	})
}

func (k *kafkaRig) backedStream(t *testing.T) {
	k.topic(t, "readings", 3)
	k.shows(t, false, "retention is not supported", "stream create readings --connection k --retention 1h")
	example := filepath.FromSlash("../../plugins/examples/events/sensor-totals/")
	manifest := strings.Replace(string(mustRead(t, example+"/covey.yaml")), "{retention: 72h}", "{connection: k}", 1)
	k.succeed(t, "deploy %s", folder(t, "covey.yaml", manifest, "main.py", string(mustRead(t, example+"/main.py"))))
	k.succeed(t, "stream create builtin")
	calls := make(chan relayed, 100) // never blocks
	k.handle(func(_ context.Context, call relayed) any { calls <- call; return nil })
	publish := func(stream string, n int) {
		testenv.Within(t, kafkaWait, "the stream accepts an event", func() error {
			_, err := k.api.Publish(t.Context(), "default", "stream", stream, wire.Publication{Event: wire.Event{
				ID: fmt.Sprint("reading-", n), Key: "roof", ContentType: "application/json", Attributes: map[string]string{"unit": "°C"},
				Text: fmt.Sprintf(`{"sensor":"roof","n":%d,"value":%d}`, n, n*10),
			}})
			return err
		})
	}
	var seen []relayed
	for _, stream := range []string{"builtin", "readings"} {
		k.succeed(t, "trigger create compare relay --stream %s --set start=all", stream)
		publish(stream, 1)
		call := nextCall(t, calls)
		for !strings.Contains(string(call.Event), "roof") { // a late call of the previous subtest
			call = nextCall(t, calls)
		}
		call.Node = ""
		delete(call.Attributes, "fencing-token") // Kafka has none
		seen = append(seen, call)
		k.succeed(t, "trigger delete compare --yes")
	}
	if !reflect.DeepEqual(seen[0], seen[1]) || seen[1].Attributes["unit"] != "°C" {
		t.Errorf("the built-in stream delivers %s, and Kafka %s", seen[0], seen[1])
	}
	for n := 2; n <= 5; n++ {
		publish("readings", n)
	}
	k.shows(t, true, `"sum":150`, "item get sensors:roof")
	if ends, err := k.admin.ListEndOffsets(t.Context(), "readings"); err != nil || ends["readings"][0].Offset+ends["readings"][1].Offset+ends["readings"][2].Offset < 5 {
		t.Errorf("the topic ends at %v, %v", ends, err)
	}
	k.shows(t, false, "cannot be read by position", "stream read readings")
	k.shows(t, false, "replay is not supported", "trigger replay readings")
	if _, err := k.api.Publish(t.Context(), "default", "stream", "readings", wire.Publication{Dedup: "once"}); !strings.Contains(fmt.Sprint(err), "deduplication key is not supported") {
		t.Errorf("publishing with a deduplication key: %v", err)
	}
	k.succeed(t, "function delete sensor-totals --triggers --yes")
}

// hostileRecords must not block their partition.
func (k *kafkaRig) hostileRecords(t *testing.T) {
	k.topic(t, "hostile", 1)
	large := strings.Repeat("\xff\n", 400<<10)
	records := []*kgo.Record{
		{},
		{Key: []byte(large)},
		{Value: []byte(large)},
		{Headers: []kgo.RecordHeader{{Key: large}}},
		{Headers: []kgo.RecordHeader{{}, {Key: "\xff\r\n", Value: []byte("\x00\r\n")}, {Key: "content-type", Value: []byte("\r\n")}}},
		{Headers: []kgo.RecordHeader{{Key: "covey-id", Value: []byte(large)}, {Key: "covey-content-type"}}},
	}
	for range 24 { // one fetch holds more than a poll decompresses
		records = append(records, &kgo.Record{Value: fmt.Appendf(nil, "%-900000d", 0)})
	}
	last := func(text string) *kgo.Record {
		return &kgo.Record{Topic: "hostile", Value: fmt.Appendf(nil, `{"last":%q}`, text)}
	}
	produce := func(records ...*kgo.Record) { // with a new client, which knows only the current topic
		writer, err := kgo.NewClient(kgo.SeedBrokers(k.plain), kgo.DefaultProduceTopic("hostile"), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.UnknownTopicRetries(-1))
		if err != nil {
			t.Fatal(err)
		}
		defer writer.Close()
		k.produceWith(t, writer, records...)
	}
	produce(append(records, last("old"))...)
	calls := make(chan relayed, 100) // never blocks
	k.handle(func(_ context.Context, call relayed) any {
		if strings.Contains(string(call.Event), "last") {
			calls <- call
		}
		return nil
	})
	k.succeed(t, "trigger create hostile relay --kafka k/hostile --set start=all --attempts 20 --set minBackoff=10ms --set maxBackoff=10ms")
	nextCall(t, calls)
	k.lags(t, "hostile", 0)
	k.succeed(t, "trigger delete hostile --yes")
}

// stuckPartition blocks one partition, with more behind it than a node reads ahead.
func (k *kafkaRig) stuckPartition(t *testing.T) {
	const partitions, each = 6, 50
	k.topic(t, "slow", partitions)
	var records []*kgo.Record
	for i := range partitions * each {
		records = append(records, &kgo.Record{Topic: "slow", Partition: int32(i % partitions), Value: fmt.Appendf(nil, "%-20000d", i%partitions)})
	}
	k.produce(t, records...)
	var waiting atomic.Int32
	others, first := make(chan struct{}), make(chan struct{})
	k.handle(func(ctx context.Context, call relayed) any {
		waiting.Add(1)
		defer waiting.Add(-1)
		select {
		case <-map[bool]chan struct{}{true: first, false: others}[strings.HasPrefix(string(call.Event), "[0")]:
		case <-ctx.Done():
		}
		return nil
	})
	k.succeed(t, "trigger create slow relay --kafka k/slow --set start=all --batch 10 --attempts 100 --set minBackoff=1s --set maxBackoff=1s")
	testenv.Within(t, kafkaWait, "the lag scales the function out", func() error {
		if n := waiting.Load(); n < partitions {
			return fmt.Errorf("%d calls run", n)
		}
		return nil
	})
	close(others)
	k.shares(t, k.lags(t, "slow", each), 2, 2, 2)
	k.shows(t, true, "trigger/default/slow", "connection list")
	k.exports(t, `covey_connection_lag_events{queue="trigger/default/slow"} 50`)
	if _, err := k.api.Purge(t.Context(), "default", "trigger", "slow", wire.Selection{}); !strings.Contains(fmt.Sprint(err), "on the server of its connection") {
		t.Errorf("purging the backlog: %v", err)
	}
	close(first)
	k.lags(t, "slow", 0)
	testenv.Within(t, kafkaWait, "the function scales to zero", func() error {
		nodes, err := k.list(k.nodes[0])
		for _, n := range nodes {
			if n.Instances > 0 {
				return fmt.Errorf("%s has %d instances", n.Name, n.Instances)
			}
		}
		return err
	})
	k.succeed(t, "trigger delete slow --yes")
}

// faults kills a node, adds one and restarts Kafka, each with events in process.
func (k *kafkaRig) faults(t *testing.T) {
	const partitions, rounds = 12, 4
	total := testenv.Size(2_016, 100_032)
	k.topic(t, "numbers", partitions)
	poison := func(n int) bool { return n%(total/6) == 100 }
	var mu sync.Mutex
	var duplicates int
	reached, clean, failed := map[int]bool{}, map[int]bool{}, map[int]bool{}
	k.handle(func(_ context.Context, call relayed) any {
		var numbers []int
		if err := json.Unmarshal(call.Event, &numbers); err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		var ids []any
		for i, n := range numbers {
			if previous := n - partitions; previous >= 0 && !reached[previous] && !poison(previous) {
				t.Errorf("%d came before %d had succeeded", n, previous)
			}
			if transient := n%(total/20+1) == 7 && !failed[n]; transient || poison(n) {
				if failed[n], ids = true, append(ids, strings.Split(call.Attributes["event-ids"], ",")[i]); transient {
					break // the rest must come again, after this one
				}
			} else if reached[n] = true; len(ids) == 0 { // those behind a failure come again by design
				if clean[n] {
					duplicates++
				}
				clean[n] = true
			}
		}
		return failures(ids...)
	})
	k.succeed(t, "trigger create numbers relay --kafka k/numbers --set start=all --batch %d --attempts 20 --set minBackoff=10ms --set maxBackoff=10ms", testenv.Size(20, 100))
	group := k.lags(t, "numbers", 0)
	k.shares(t, group, 4, 4, 4)
	k.awaitHealthy(3, kafkaWait)
	for round, fault := range [rounds]func(){
		func() {
			began := time.Now()
			k.nodes[2].kill()
			k.shares(t, group, 6, 6)
			t.Logf("the partitions of the killed node moved after %v", time.Since(began))
		},
		func() {
			joined := newNode(t, "node-4")
			joined.start("--runtimes", "python", "--join", k.joinToken())
			k.nodes = append(k.nodes, joined) // it may become the leader
			k.shares(t, group, 4, 4, 4)
		},
		func() {
			k.stopBroker(syscall.SIGKILL)
			k.shows(t, true, "broker", "connection list")
			k.exports(t, `covey_connection_up{app="default",connection="k"} 0`)
			k.startBroker(t)
		},
		func() { k.signalConnectors(syscall.SIGKILL) },
	} {
		var records []*kgo.Record
		for n := round * total / rounds; n < (round+1)*total/rounds; n++ {
			records = append(records, &kgo.Record{Topic: "numbers", Partition: int32(n % partitions), Key: fmt.Append(nil, n%100), Value: fmt.Append(nil, n)})
		}
		k.produce(t, records...)
		testenv.Within(t, kafkaWait, "the round has begun", func() error {
			mu.Lock()
			defer mu.Unlock()
			if !reached[round*total/rounds] {
				return fmt.Errorf("%d events have succeeded", len(reached))
			}
			return nil
		})
		fault()
	}
	// A lag of 0 would not prove that the work is done, because a status may be a few seconds old.
	var dead *wire.StoredEvents
	testenv.Within(t, testenv.Size(kafkaWait, 4*kafkaWait), "every event has succeeded or is a dead letter", func() (err error) {
		if dead, err = k.api.Browse(t.Context(), "default", "trigger", "numbers", client.BrowseQuery{Dead: true}); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for n := range total {
			if !reached[n] && !slices.ContainsFunc(dead.Items, func(m wire.StoredEvent) bool { return string(m.Content()) == fmt.Sprint(n) }) {
				return fmt.Errorf("event %d is missing", n)
			}
		}
		return nil
	})
	k.lags(t, "numbers", 0)
	mu.Lock()
	defer mu.Unlock()
	t.Logf("%d events: %d succeeded, %d dead letters, %d duplicates", total, len(reached), len(dead.Items), duplicates)
}
