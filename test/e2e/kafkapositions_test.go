package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/test/kafkatest"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// numbers makes the function record its events. It returns functions that publish a range of
// numbers, and that wait until the recent events are a range.
func (k *kafkaRig) numbers(t *testing.T, topic string) (send, await func(from, to int)) {
	var mu sync.Mutex
	var got []string
	k.handle(func(_ context.Context, call relayed) any {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, string(call.Event))
		return nil
	})
	text := func(n int) string { return fmt.Sprintf(`"%s %d"`, topic, n) }
	send = func(from, to int) { // with a new client, which knows only the current topic
		writer, err := kgo.NewClient(kgo.SeedBrokers(k.plain), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
		if err != nil {
			t.Fatal(err)
		}
		defer writer.Close()
		for n := from; n <= to; n++ {
			k.produceWith(t, writer, &kgo.Record{Topic: topic, Value: []byte(text(n))})
		}
	}
	return send, func(from, to int) {
		t.Helper()
		testenv.Within(t, kafkaWait, "the records arrive", func() error {
			mu.Lock()
			defer mu.Unlock()
			for n := from; n <= to; n++ {
				if !slices.Contains(got, text(n)) {
					return fmt.Errorf("%d is not among %v", n, got)
				}
			}
			if from > 0 && slices.Contains(got, text(0)) {
				t.Errorf("everything ran again: %v", got)
			}
			got = nil
			return nil
		})
	}
}

// replace deletes a topic and creates it again.
func (k *kafkaRig) replace(t *testing.T, topic string) {
	testenv.Within(t, kafkaWait, "the topic is deleted", func() error {
		_, _ = k.admin.DeleteTopic(t.Context(), topic) // an earlier attempt may have succeeded
		topics, err := k.admin.ListTopics(t.Context())
		if topics.Has(topic) {
			return errors.New("it exists")
		}
		return err
	})
	k.topic(t, topic, 1)
}

// positions changes the topic and a group that the user has named, behind Covey's back.
func (k *kafkaRig) positions(t *testing.T) {
	k.topic(t, "clicks", 1)
	send, await := k.numbers(t, "clicks")
	at := func(offset int64) (o kadm.Offsets) { o.AddOffset("clicks", 0, offset, -1); return o }
	paused := func(incident string, change func() error) {
		t.Helper()
		k.lags(t, "clicks", 0)
		k.succeed(t, "trigger pause clicks")
		k.shares(t, "mine")
		testenv.Within(t, kafkaWait, "Kafka changes", change)
		k.succeed(t, "trigger resume clicks")
		k.shows(t, true, incident, "connection list")
	}
	k.succeed(t, "trigger create clicks relay --kafka k/clicks --set group=mine")
	k.shows(t, false, "trigger clicks already has the group", "trigger create second relay --kafka k/clicks --set group=mine")
	send(0, 2)
	await(0, 2)
	send(3, 3)
	await(3, 3)

	paused("offsets 4 to 5 in partition 0 of topic clicks were deleted", func() error {
		send(4, 7)
		deleted, err := k.admin.DeleteRecords(t.Context(), at(6))
		return errors.Join(err, deleted.Error())
	})
	await(6, 7)
	paused("group mine has lost its offsets", func() error {
		_, err := k.admin.DeleteGroup(t.Context(), "mine")
		return err
	})
	send(8, 8)
	await(8, 8)
	if testenv.Soak() {
		paused("group mine went back from offset", func() error { return k.admin.CommitAllOffsets(t.Context(), "mine", at(7)) })
		await(7, 8)
		paused("went back behind offset 99", func() error { return k.admin.CommitAllOffsets(t.Context(), "mine", at(99)) })
		send(9, 9)
		await(9, 9)
	}

	k.replace(t, "clicks")
	send(20, 35) // beyond the old offset
	await(20, 35)
	k.shows(t, true, "topic clicks was replaced", "connection list")
	k.lags(t, "clicks", 0)
	k.succeed(t, "trigger delete clicks --yes")
	k.shares(t, "mine")
	if kept, err := k.admin.FetchOffsets(t.Context(), "mine"); err != nil || kept["clicks"][0].At != 16 {
		t.Errorf("the group has %v, %v", kept, err)
	}
}

// permissions grants one at a time, to a user who has none.
func (k *kafkaRig) permissions(t *testing.T) {
	k.topic(t, "guarded", 1)
	_, await := k.numbers(t, "guarded")
	allow := func(acl *kadm.ACLBuilder, op kadm.ACLOperation) *kadm.ACLBuilder {
		acl.Allow("User:pat").AllowHosts("*").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(op)
		testenv.Within(t, kafkaWait, "the permission is stored", func() error { _, err := k.admin.CreateACLs(t.Context(), acl); return err })
		return acl
	}
	const trigger, publish = "trigger create guarded relay --stream guarded", `stream publish guarded -d "guarded\u0020%d"`
	k.succeed(t, "connection create pat kafka://pat@%s?mechanism=plain --password-secret GOOD", k.sasl)
	allow(kadm.NewACLs().Topics("guarded"), kadm.OpDescribe)
	k.succeed(t, "stream create guarded --connection pat")
	k.shows(t, false, "allow the user to read topic guarded", trigger)
	read := allow(kadm.NewACLs().Topics("guarded"), kadm.OpRead)
	k.shows(t, false, "groups with the prefix covey_", trigger)
	allow(kadm.NewACLs().Groups("covey_"), kadm.OpAll)
	k.succeed(t, trigger)
	k.shows(t, false, "stored nothing", publish, 1)
	k.shows(t, false, "allow the user to write topic guarded", publish, 1)
	allow(kadm.NewACLs().Topics("guarded"), kadm.OpWrite)
	k.succeed(t, publish, 1)
	await(1, 1)

	testenv.Within(t, kafkaWait, "the permission is revoked", func() error { _, err := k.admin.DeleteACLs(t.Context(), read); return err })
	k.shows(t, true, "allow the user to read topic guarded", "connection list")
	k.succeed(t, publish, 2)
	allow(kadm.NewACLs().Topics("guarded"), kadm.OpRead)
	await(2, 2)
	k.lags(t, "guarded", 0)
	k.replace(t, "guarded") // the producer must recover from that too
	k.succeed(t, publish, 3)
	await(3, 3)
	k.succeed(t, "stream delete guarded --triggers --yes")
	k.succeed(t, "connection delete pat --yes")
}

// leaderlessPartition needs a second broker, so only the long run has it.
func (k *kafkaRig) leaderlessPartition(t *testing.T) {
	dir, address := t.TempDir(), loopback.Address(t)
	second, err := kafkatest.Command(dir, address, k.controller, "process.roles=broker", "node.id=2", "listeners=PLAINTEXT://"+address)
	if err != nil {
		t.Fatal(err)
	}
	second.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	meta := "version=1\nnode.id=2\ncluster.id=Y292ZXktdGVzdC1rYWZrYQ\ndirectory.id=Y292ZXktdGVzdC1kaXJfMg\n"
	if err := errors.Join(os.WriteFile(dir+"/data/meta.properties", []byte(meta), 0o600), startProcess(second), second.Stdout.(io.Closer).Close()); err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceFunc(func() { _, _ = second.Process.Signal(syscall.SIGTERM), second.Wait() })
	defer stop()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "halves", NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
		{Partition: 0, Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{2}},
	}}}
	testenv.Within(t, kafkaWait, "each broker has a partition", func() error {
		_, _ = req.RequestWith(t.Context(), k.kafka) // an earlier attempt may have succeeded
		ends, err := k.admin.ListEndOffsets(t.Context(), "halves")
		return errors.Join(err, ends.Error())
	})
	stop()
	send, await := k.numbers(t, "halves")
	k.succeed(t, "trigger create halves relay --kafka k/halves")
	send(0, 0)
	await(0, 0)
	k.shows(t, true, "partition 1: LEADER_NOT_AVAILABLE", "connection list")
	k.succeed(t, "trigger delete halves --yes")
}
