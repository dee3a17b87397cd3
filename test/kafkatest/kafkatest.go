// Package kafkatest runs Apache Kafka brokers in KRaft mode, for tests and benchmarks.
package kafkatest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Jars is where scripts/install-test-deps puts Kafka.
const Jars = "/usr/local/share/covey-test/kafka"

// Command returns the command that runs a broker with its data and its log in dir. It has a plain
// listener at address. Further properties override the defaults. The caller closes cmd.Stdout.
func Command(dir, address, controller string, properties ...string) (*exec.Cmd, error) {
	return command(dir, 1, address, controller, properties)
}

// Member is like Command for hosts[i], in a cluster whose brokers are all controllers too. They have the
// ports 9092 and 9093, and the ID i+1. Each stores every partition, and a write needs a majority.
func Member(dir string, hosts []string, i int) (*exec.Cmd, error) {
	voters := make([]string, len(hosts))
	for k, host := range hosts {
		voters[k] = fmt.Sprintf("%d@%s:9093", k+1, host)
	}
	return command(dir, i+1, hosts[i]+":9092", hosts[i]+":9093", []string{
		"controller.quorum.voters=" + strings.Join(voters, ","), "advertised.listeners=PLAINTEXT://" + hosts[i] + ":9092",
		fmt.Sprint("offsets.topic.replication.factor=", len(hosts)), fmt.Sprint("min.insync.replicas=", len(hosts)/2+1),
	})
}

func command(dir string, id int, address, controller string, properties []string) (*exec.Cmd, error) {
	meta := fmt.Appendf(nil, "version=1\nnode.id=%d\ncluster.id=Y292ZXktdGVzdC1rYWZrYQ\ndirectory.id=%s\n", id, base64.RawURLEncoding.EncodeToString(fmt.Append(nil, "covey-test-dir_", id)))
	config := append([]string{
		"process.roles=broker,controller", fmt.Sprint("node.id=", id), "log.dirs=" + filepath.Join(dir, "data"),
		"controller.quorum.voters=1@" + controller, "controller.listener.names=CONTROLLER",
		"listeners=PLAINTEXT://" + address + ",CONTROLLER://" + controller,
		"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1",
		"auto.create.topics.enable=false", "log.cleaner.dedupe.buffer.size=2097152", "log.index.size.max.bytes=65536",
		"num.network.threads=1", "num.io.threads=2", "background.threads=2",
		"initial.broker.registration.timeout.ms=600000", // for an overloaded machine
	}, properties...)
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	// Writing meta.properties saves starting a second JVM for kafka-storage.sh.
	err = errors.Join(err, os.MkdirAll(filepath.Join(dir, "data"), 0o700),
		os.WriteFile(filepath.Join(dir, "data", "meta.properties"), meta, 0o600),
		os.WriteFile(filepath.Join(dir, "server.properties"), []byte(strings.Join(config, "\n")), 0o600))
	cmd := exec.Command("java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Xverify:none",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", Jars+"/*", "kafka.Kafka", filepath.Join(dir, "server.properties"))
	cmd.Stdout = log
	cmd.Stderr = log
	return cmd, err
}
