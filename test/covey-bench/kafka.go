package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/kafkatest"
)

const (
	kafkaPartitions, kafkaRounds = 12, 3
	// sleeperFunction is this program as a function that takes a second for each call.
	sleeperFunction = "sleeper"
)

// kafka measures a Kafka trigger next to a bare consumer, and the memory of a backlog.
func (b *bench) kafka(ctx context.Context) error {
	if _, err := os.Stat(kafkatest.Jars); err != nil {
		return fmt.Errorf("find Kafka: %w; run scripts/install-test-deps", err)
	}
	dir, err := os.MkdirTemp(b.dir, "kafka-")
	port, err1 := freePort()
	controller, err2 := freePort()
	if err := errors.Join(err, err1, err2); err != nil {
		return err
	}
	address := fmt.Sprint("127.0.0.1:", port)
	cmd, err := kafkatest.Command(dir, address, fmt.Sprint("127.0.0.1:", controller))
	if err != nil {
		return err
	}
	defer cmd.Stdout.(io.Closer).Close()
	broker, err := start(cmd)
	if err != nil {
		return err
	}
	defer broker.kill()
	writer, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.TransactionalID("bench"), kgo.TransactionTimeout(15*time.Minute),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchMaxBytes(64<<10))
	if err != nil {
		return err
	}
	defer writer.Close()
	if err := b.kafkaRates(ctx, address, writer); err != nil {
		return err
	}
	return b.kafkaBacklog(ctx, address, dir)
}

// kafkaRates reports the medians of a few rounds. With -baseline, a cluster of that binary runs before each.
func (b *bench) kafkaRates(ctx context.Context, address string, writer *kgo.Client) (err error) {
	clusters, stop, err := b.withBaseline(ctx)
	if err != nil {
		return err
	}
	defer stop()
	var rates, cpus [2][]float64
	var last row
	for round := range kafkaRounds {
		for i, on := range slices.Backward(clusters) {
			if last, err = b.kafkaRate(ctx, on, address, topicOf(round, i), writer); err != nil {
				return err
			}
			rates[i] = append(rates[i], last.Value)
			cpus[i] = append(cpus[i], last.CPUUS)
		}
	}
	bare, err := consumeBare(ctx, address, b.plan.kafkaEvents)
	last.Bytes = bare.Bytes
	last.Value = median(rates[0])
	last.Ratio = median(rates[0]) / bare.Value
	last.CPUUS = median(cpus[0])
	b.report.add(bare, last)
	if b.baseline != "" {
		old := median(rates[1])
		b.report.add(row{
			Name: "kafka_baseline", Bytes: bare.Bytes, Unit: "events/s", Value: old, Ratio: old / bare.Value, CPUUS: median(cpus[1]),
			note: fmt.Sprintf("the baseline binary; this one has %.2f of its rate", last.Value/old),
		})
	}
	return err
}

func topicOf(round, cluster int) string { return fmt.Sprint("bench", round, "-", cluster) }

// kafkaRate fills a new topic in one transaction, whose commit is the starting signal.
func (b *bench) kafkaRate(ctx context.Context, on *nodes, address, topic string, writer *kgo.Client) (row, error) {
	events := b.plan.kafkaEvents
	if err := await(ctx, 5*time.Minute, func() error {
		_, err := kadm.NewClient(writer).CreateTopic(ctx, kafkaPartitions, 1, nil, topic)
		return err
	}); err != nil {
		return row{}, err
	}
	if err := errors.Join(on.deploy(ctx, "consumer", b.echo, wire.FunctionSpec{Concurrency: 64, MinInstances: 3}), consumeKafka(ctx, on, address, topic, "consumer"), writer.BeginTransaction()); err != nil {
		return row{}, err
	}
	written := kgo.AbortingFirstErrPromise(writer)
	for n := range events {
		value := fmt.Appendf(nil, `{"sensor":"sensor-%04d","n":%d,"value":%.3f,"unit":"celsius","token":"%016x"}`, n%1000, n, 100*rand.Float64(), rand.Uint64())
		writer.Produce(ctx, &kgo.Record{Topic: topic, Value: value}, written.Promise())
	}
	shares, err := awaitShares(ctx, on, kadm.NewClient(writer), topic)
	before, err1 := on.groups(ctx, on.members[0], "applied_index")
	if err := errors.Join(err, err1, written.Err()); err != nil {
		return row{}, err
	}
	cpu := func() (all time.Duration) {
		for _, m := range on.members {
			all += treeCPU(m.pid())
		}
		return all
	}
	used := cpu()
	started := time.Now()
	if err := writer.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return row{}, err
	}
	if err := await(ctx, time.Hour, func() error {
		left := float64(events)
		for _, m := range on.members {
			done, err := on.scrape(ctx, m, settledOf(topic))
			left -= done["done"]
			if err != nil {
				return err
			}
		}
		if left > 0 {
			return fmt.Errorf("%v events are left", left)
		}
		return nil
	}); err != nil {
		return row{}, err
	}
	rate := float64(events) / time.Since(started).Seconds()
	used = cpu() - used
	after, err := on.groups(ctx, on.members[0], "applied_index")
	return row{
		Name: "kafka_function", Unit: "events/s", Value: rate, CPUUS: micros(used) / float64(events),
		note: fmt.Sprintf("batches of %d; partitions per node %v; %v entries in the events log", batchEvents, shares, after["events"]-before["events"]),
	}, errors.Join(err, on.client.DeleteFunctionWithTriggers(ctx, "default", "consumer"))
}

// settledOf returns the start of the metric that counts the events of a topic's trigger.
func settledOf(topic string) string {
	return `covey_dispatch_settled_total{queue="trigger/default/` + topic + `",verdict="`
}

// consumeKafka lets a function consume the whole topic.
func consumeKafka(ctx context.Context, on *nodes, address, topic, function string) error {
	return await(ctx, time.Minute, func() error {
		err := on.approveLoopback(ctx)
		if err == nil {
			err = on.client.PutConnection(ctx, "default", "kafka", wire.ConnectionSpec{URL: "kafka://" + address})
		}
		if err == nil {
			_, err = on.client.PutTrigger(ctx, "default", topic, wire.TriggerSpec{Function: function, Kafka: "kafka/" + topic, Batch: batchEvents, Start: "all"}, 0)
		}
		return err
	})
}

// awaitShares returns the number of partitions of each node, once every node has some.
func awaitShares(ctx context.Context, on *nodes, admin *kadm.Client, topic string) (shares []int, err error) {
	err = await(ctx, 5*time.Minute, func() error {
		time.Sleep(time.Second)
		groups, err := admin.DescribeGroups(ctx)
		shares = nil
		for _, g := range groups {
			for _, m := range g.Members {
				if assigned, ok := m.Assigned.AsConsumer(); ok && len(assigned.Topics) > 0 && assigned.Topics[0].Topic == topic {
					shares = append(shares, len(assigned.Topics[0].Partitions))
				}
			}
			if len(shares) == len(on.members) && len(g.AssignedPartitions()[topic]) == kafkaPartitions {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("the nodes have %v partitions", shares), err)
	})
	return shares, err
}

// consumeBare reads the topic with franz-go's defaults, and encodes each batch as a JSON array.
func consumeBare(ctx context.Context, address string, events int) (row, error) {
	reader, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics(topicOf(0, 0)), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return row{}, err
	}
	defer reader.Close()
	started := time.Now()
	used := treeCPU(os.Getpid())
	bytes := 0
	for left := events; left > 0 && err == nil; {
		fetches := reader.PollFetches(ctx)
		err = fetches.Err()
		left = left - fetches.NumRecords()
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			for records := range slices.Chunk(p.Records, batchEvents) {
				batch := make([]json.RawMessage, len(records))
				for i, r := range records {
					batch[i] = r.Value
				}
				body, failure := json.Marshal(batch)
				bytes = bytes + len(body)
				err = errors.Join(err, failure)
			}
		})
	}
	return row{
		Name: "kafka_bare", Bytes: bytes / events, Unit: "events/s", Value: float64(events) / time.Since(started).Seconds(),
		CPUUS: micros(treeCPU(os.Getpid())-used) / float64(events), note: "one franz-go consumer that encodes the same batches",
	}, err
}

// kafkaBacklog measures one node that has every partition and a slow function.
func (b *bench) kafkaBacklog(ctx context.Context, address, dir string) error {
	on, err := startCluster(ctx, b.covey, dir, 1)
	if err != nil {
		return err
	}
	defer on.stop()
	self, err := os.Executable()
	err = errors.Join(err, on.deploy(ctx, sleeperFunction, self, wire.FunctionSpec{Concurrency: 64}))
	memory := func() (kib float64) { // includes the connector
		for _, pid := range append(descendants(on.members[0].pid()), on.members[0].pid()) {
			kib += anonymous(pid)
		}
		return kib
	}
	before := memory()
	peak := 0.0
	if err == nil {
		err = consumeKafka(ctx, on, address, topicOf(0, 0), sleeperFunction)
	}
	for end := time.Now().Add(3 * b.plan.idleWindow); err == nil && time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		peak = max(peak, memory())
	}
	done, err1 := on.scrape(ctx, on.members[0], settledOf(topicOf(0, 0)))
	b.report.add(row{
		Name: "kafka_backlog", Unit: "MiB", Value: (peak - before) / 1024,
		note: fmt.Sprintf("added to one node by a backlog of %d, of which a slow function took %v", b.plan.kafkaEvents, done["done"]),
	})
	return errors.Join(err, err1)
}
