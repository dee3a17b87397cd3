// Package kafkatest runs one Apache Kafka broker in KRaft mode, for tests and benchmarks.
package kafkatest

import (
	"errors"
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
	config := append([]string{
		"process.roles=broker,controller", "node.id=1", "log.dirs=" + filepath.Join(dir, "data"),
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
		os.WriteFile(filepath.Join(dir, "data", "meta.properties"), []byte("version=1\nnode.id=1\ncluster.id=Y292ZXktdGVzdC1rYWZrYQ\ndirectory.id=Y292ZXktdGVzdC1kaXJfMQ\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "server.properties"), []byte(strings.Join(config, "\n")), 0o600))
	cmd := exec.Command("java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Xverify:none",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", Jars+"/*", "kafka.Kafka", filepath.Join(dir, "server.properties"))
	cmd.Stdout = log
	cmd.Stderr = log
	return cmd, err
}
