package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/kafkatest"
	"github.com/covey-dev/covey/test/testenv"
)

// failoverWait only detects a hang.
const failoverWait = 5 * time.Minute

// clusterUser is a node whose connection "c" leads to several servers. The function relay gets its events.
type clusterUser struct {
	*cluster
	t   *testing.T
	got *arrivals

	mu       sync.Mutex
	sent     int
	accepted []int
}

func newClusterUser(t *testing.T) *clusterUser {
	u := &clusterUser{t: t, cluster: newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "python"} })}
	o := operator{t, u.nodes[0].dir}
	o.do("%s --private-network %s", approveLoopback, serverNetwork)
	u.got = deployRelay(o, "relay")
	return u
}

// succeeds repeats a command until it does, since an overloaded machine may exceed its time limits.
func (u *clusterUser) succeeds(format string, args ...any) {
	u.t.Helper()
	testenv.Within(u.t, failoverWait, format, func() error {
		_, err := covey(append(strings.Fields(fmt.Sprintf(format, args...)), "--data-dir", u.nodes[0].dir)...)
		return err
	})
}

// awaitWorking waits until the connection is "ok" several times in a row.
func (u *clusterUser) awaitWorking() {
	u.t.Helper()
	api := u.client()
	testenv.Within(u.t, failoverWait, "the connection works", func() error {
		for range 5 {
			all, err := api.Connections(u.t.Context(), "default")
			if err != nil || all[0].State != "ok" {
				return fmt.Errorf("%+v, %w", all, err)
			}
			time.Sleep(1200 * time.Millisecond) // sleeps until the node asks the servers again
		}
		return nil
	})
}

// publish sends numbered events to a source until stop is called. As impatient clients do, it
// repeats a request that has got no answer, while the servers may still be working on the first.
func (u *clusterUser) publish(source string) (stop func()) {
	ctx, cancel := context.WithCancel(u.t.Context())
	send := func(n int, patience time.Duration) bool {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		body := fmt.Sprintf(`{"events":[{"content_type":"application/json","text":"{\"n\":%d}"}]}`, n)
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+u.nodes[0].api+"/v1/apps/default/sources/"+source+"/events/batch", strings.NewReader(body))
		r.Header.Set(wire.HeaderRequestID, fmt.Sprint("event-", n))
		withBearer(u.token)(r)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
		return resp.StatusCode == http.StatusAccepted
	}
	var publishers sync.WaitGroup
	for range 3 {
		publishers.Go(func() {
			for backoff.Sleep(ctx, 100*time.Millisecond) {
				u.mu.Lock()
				if u.sent++; u.sent%poisonEvery == 0 {
					u.sent++
				}
				n := u.sent
				u.mu.Unlock()
				accepted := send(n, time.Second) || send(n, 3*time.Second) || send(n, 20*time.Second)
				u.mu.Lock()
				if accepted {
					u.accepted = append(u.accepted, n)
				}
				u.mu.Unlock()
			}
		})
	}
	u.t.Cleanup(publishers.Wait)
	return func() { cancel(); publishers.Wait() }
}

// awaitAccepted waits until several events that were first sent after this call are accepted.
func (u *clusterUser) awaitAccepted() {
	u.t.Helper()
	u.mu.Lock()
	before := u.sent
	u.mu.Unlock()
	testenv.Within(u.t, failoverWait, "new events are accepted", func() error {
		u.mu.Lock()
		defer u.mu.Unlock()
		if later := slices.DeleteFunc(slices.Clone(u.accepted), func(n int) bool { return n <= before }); len(later) < 10 {
			return fmt.Errorf("%d of %d", len(later), u.sent-before)
		}
		return nil
	})
}

// awaitDelivered waits until every accepted event has reached the function.
func (u *clusterUser) awaitDelivered() {
	u.t.Helper()
	testenv.Within(u.t, failoverWait, "every accepted event runs", func() error {
		u.got.mu.Lock()
		defer u.got.mu.Unlock()
		if missing := slices.DeleteFunc(slices.Clone(u.accepted), func(n int) bool { return u.got.seen[n] }); len(missing) > 0 {
			return fmt.Errorf("these never ran: %v", missing)
		}
		return nil
	})
	u.t.Logf("%d of %d events were accepted, and all of those ran", len(u.accepted), u.sent)
}

// replicated is a cluster of servers that stores a source.
type replicated struct {
	hosts []*serverHost
	// url is that of the connection, source is KIND/NAME, and trigger has the flags that name the source.
	url, source, trigger string
	// lead tries to make a server a leader, and succeeds once it is one and all replicas are current.
	lead func(i int) error
	// replaced succeeds once the other servers have leaders among themselves.
	replaced func(i int) error
}

// outlastFaults cuts off each leader in turn and then silences the first host, while events are published.
func (u *clusterUser) outlastFaults(r replicated) {
	u.succeeds("trigger create t relay --replace --batch 10 %s", r.trigger)
	stop := u.publish(r.source)
	for i, h := range r.hosts {
		testenv.Within(u.t, failoverWait, h.ip+" leads", func() error { return r.lead(i) })
		u.awaitAccepted()
		heal := h.cut()
		testenv.Within(u.t, failoverWait, h.ip+" is replaced", func() error { return r.replaced(i) })
		u.awaitAccepted() // by the majority
		heal()
	}
	testenv.Within(u.t, failoverWait, "the first host leads", func() error { return r.lead(0) })
	u.succeeds("connection create c --replace %s", r.url) // a new client, which begins with the first host
	u.awaitAccepted()
	r.hosts[0].silence()
	u.awaitAccepted()
	u.awaitWorking()

	u.succeeds("connection create c --replace %s", r.url)
	u.succeeds("trigger create t relay --replace --batch 20 %s", r.trigger)
	u.awaitAccepted()
	u.awaitWorking()
	stop()
	u.awaitDelivered()
}

func TestIntegrationNATSClusterLosesNoAcceptedEvent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	program := testenv.Dependency(t, "nats-2.10") + "/nats-server"
	hosts := enterServerHosts(t, 3)
	if hosts == nil {
		return
	}
	routes := "nats://" + strings.Join(addressesOf(hosts, ":6222"), ",nats://")
	start := func(h *serverHost) {
		h.start(exec.Command(program, "-js", "-sd", h.dir, "-n", h.link, "-a", h.ip, "--cluster_name", "test", "--cluster", "nats://"+h.ip+":6222", "--routes", routes))
	}
	var admins []jetstream.JetStream // one for each server
	for _, h := range hosts {
		start(h)
		conn, err := nats.Connect(h.ip, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.IgnoreDiscoveredServers(), nats.ReconnectWait(100*time.Millisecond))
		check(t, err)
		t.Cleanup(conn.Close)
		js, err := jetstream.New(conn)
		check(t, err)
		admins = append(admins, js)
	}
	stream := func(through int) (*jetstream.StreamInfo, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		s, err := admins[through].Stream(ctx, "orders")
		if err != nil {
			return nil, err
		}
		return s.CachedInfo(), nil
	}
	u := newClusterUser(t)
	testenv.Within(t, failoverWait, "all servers have joined", func() error { // one that restarts earlier may stay outside
		_, err := admins[2].CreateStream(t.Context(), jetstream.StreamConfig{Name: "formed", Replicas: 3})
		return err
	})
	url := "nats://" + hostList(hosts)
	u.succeeds("connection create c --replace %s", url)

	// While a server restarts, the queue must be refused or get its three replicas.
	hosts[2].stop(syscall.SIGINT)
	testenv.Within(t, failoverWait, "the cluster answers for the queue", func() error {
		_, err := covey("queue", "create", "orders", "--connection", "c", "--data-dir", u.nodes[0].dir)
		if strings.Contains(fmt.Sprint(err), "cannot give it 3 replicas") {
			t.Log(err)
			return nil
		}
		return err
	})
	start(hosts[2])
	u.succeeds("queue create orders --connection c --replace")
	testenv.Within(t, failoverWait, "the stream exists", func() error {
		s, err := stream(0)
		if err == nil && s.Config.Replicas != 3 {
			t.Fatalf("the queue has %d replicas", s.Config.Replicas)
		}
		return err
	})

	u.outlastFaults(replicated{
		hosts: hosts, url: url, source: "queue/orders", trigger: "--queue orders",
		lead: func(i int) error {
			s, err := stream(i)
			switch {
			case err != nil:
				return err
			case len(s.Cluster.Replicas) != 2 || !s.Cluster.Replicas[0].Current || !s.Cluster.Replicas[1].Current:
				return fmt.Errorf("two followers are not current: %+v", s.Cluster)
			case s.Cluster.Leader != hosts[i].link:
				_, err := admins[i].Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN.orders", nil, 5*time.Second)
				return errors.Join(errors.New(s.Cluster.Leader+" leads"), err)
			}
			return nil
		},
		replaced: func(i int) error {
			s, err := stream((i + 1) % len(hosts))
			if err == nil && (s.Cluster.Leader == "" || s.Cluster.Leader == hosts[i].link) {
				return fmt.Errorf("the leader is %q", s.Cluster.Leader)
			}
			return err
		},
	})
}

func TestIntegrationKafkaClusterLosesNoAcceptedEvent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Dependency(t, "kafka")
	testenv.Program(t, "java")
	hosts := enterServerHosts(t, 3)
	if hosts == nil {
		return
	}
	var admins []*kgo.Client // one for each broker
	for i, h := range hosts {
		cmd, err := kafkatest.Member(h.dir, addressesOf(hosts, ""), i)
		check(t, err, cmd.Stdout.(io.Closer).Close())
		h.start(cmd)
		admin, err := kgo.NewClient(kgo.SeedBrokers(h.ip))
		check(t, err)
		t.Cleanup(admin.Close)
		admins = append(admins, admin)
	}
	// partitions asks one broker, since one that is cut off still answers with what it knew.
	partitions := func(through int) ([]kmsg.MetadataResponseTopicPartition, error) {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("orders")}}
		resp, err := req.RequestWith(ctx, admins[through].SeedBrokers()[0])
		if err != nil {
			return nil, err
		} else if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) == 0 {
			return nil, fmt.Errorf("the topic is %+v", resp.Topics)
		}
		return resp.Topics[0].Partitions, nil
	}
	u := newClusterUser(t)
	testenv.Within(t, failoverWait, "the topic exists", func() error {
		_, created := kadm.NewClient(admins[0]).CreateTopic(t.Context(), 3, 3, nil, "orders") // an earlier attempt may have succeeded
		if _, err := partitions(0); err != nil {
			return errors.Join(created, err)
		}
		return nil
	})
	url := "kafka://" + hostList(hosts)
	u.succeeds("connection create c --replace %s", url)
	u.succeeds("stream create orders --connection c --replace")

	// Each broker is the preferred leader of one partition. In their turns, the leader of the controllers
	// and the coordinator of the group are cut off too.
	u.outlastFaults(replicated{
		hosts: hosts, url: url, source: "stream/orders", trigger: "--stream orders",
		lead: func(i int) error {
			all, err := partitions(i)
			if err != nil {
				return err
			} else if slices.ContainsFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) < len(hosts) }) {
				return fmt.Errorf("replicas are behind: %+v", all)
			} else if !slices.ContainsFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool { return int(p.Leader) == i+1 }) {
				_, err := kadm.NewClient(admins[i]).ElectLeaders(t.Context(), kadm.ElectPreferredReplica, nil)
				return errors.Join(fmt.Errorf("it leads no partition: %+v", all), err)
			}
			return nil
		},
		replaced: func(i int) error {
			all, err := partitions((i + 1) % len(hosts))
			if slices.ContainsFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 || int(p.Leader) == i+1 }) {
				return fmt.Errorf("the partitions are %+v", all)
			}
			return err
		},
	})
}

// The first host never answers, so a client that waits for it exceeds the time limit of a status.
func TestIntegrationPostgresIsReachedBehindADeadHost(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Postgres(t)
	hosts := enterServerHosts(t, 1)
	if hosts == nil {
		return
	}
	hosts[0].silence()
	db, sql := startPostgres(t)
	sql("ALTER SYSTEM SET wal_level = logical")
	sql("CREATE ROLE ann SUPERUSER LOGIN PASSWORD 'quail'; CREATE TABLE counters (id int PRIMARY KEY, n int); ALTER TABLE counters REPLICA IDENTITY FULL")
	db.restart()
	u := newClusterUser(t)
	u.succeeds("secret set PASSWORD --from-file %s/value", folder(t, "value", "quail"))
	u.succeeds("connection create c --replace postgres://ann@%s,%s/postgres?sslmode=no-verify --password-secret PASSWORD", hosts[0].ip, db.addr)
	u.succeeds("stream create postgres/counters --connection c --tables counters --replace")
	u.succeeds("trigger create t relay --replace --postgres counters")
	sql("INSERT INTO counters VALUES (1, 1)")
	u.got.await(t, 1)
	u.awaitWorking()
}
