package format

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/eventspb"
)

type kafkaRecord struct {
	Topic         string              `json:"topic"`
	Partition     int32               `json:"partition"`
	Offset        int64               `json:"offset"`
	Timestamp     int64               `json:"timestamp"`
	TimestampType string              `json:"timestampType"`
	Key           []byte              `json:"key,omitempty"`
	Value         []byte              `json:"value,omitzero"`
	Headers       []map[string][]int8 `json:"headers"`
}

// Kafka encodes a topic's records as the event of a self-managed Kafka cluster. The name of
// the connection stands for the bootstrap servers.
func Kafka(connection, topic string, batch []*eventspb.Delivery) ([]byte, error) {
	byPartition := map[string][]kafkaRecord{}
	for _, d := range batch {
		m := d.GetMessage()
		k := d.GetMessage().GetKafka()
		r := kafkaRecord{
			Topic: topic, Partition: k.GetPartition(), Offset: k.GetOffset(), Timestamp: m.GetTimeUnixMs(),
			TimestampType: "CREATE_TIME", Key: k.GetKey(), Value: m.GetBody(), Headers: []map[string][]int8{},
		}
		if k.GetLogAppendTime() {
			r.TimestampType = "LOG_APPEND_TIME"
		}
		if len(k.GetEnvelope()) > 0 {
			r.Value = k.GetEnvelope()
		} else if r.Value == nil && !m.GetTombstone() {
			r.Value = []byte{}
		}
		for _, h := range k.GetHeaders() {
			signed := make([]int8, len(h.GetValue())) // AWS writes Java's bytes
			for i, b := range h.GetValue() {
				signed[i] = int8(b)
			}
			r.Headers = append(r.Headers, map[string][]int8{h.GetName(): signed})
		}
		name := topic + "-" + strconv.Itoa(int(r.Partition))
		byPartition[name] = append(byPartition[name], r)
	}
	return encode(map[string]any{"eventSource": "SelfManagedKafka", "bootstrapServers": connection, "records": byPartition})
}

// KafkaID returns the ID that [ParseFailures] gives to a record of a Kafka event.
func KafkaID(d *eventspb.Delivery) string {
	k := d.GetMessage().GetKafka()
	return strconv.Itoa(int(k.GetPartition())) + "@" + strconv.FormatInt(k.GetOffset(), 10)
}

// itemID is an itemIdentifier: a string or, for Kafka, {"partition": "TOPIC-0", "offset": 15}.
type itemID string

// UnmarshalJSON implements [json.Unmarshaler].
func (id *itemID) UnmarshalJSON(data []byte) error {
	if data[0] != '{' {
		return json.Unmarshal(data, (*string)(id))
	}
	var at struct {
		Partition string
		Offset    json.Number
	}
	err := json.Unmarshal(data, &at)
	*id = itemID(at.Partition[strings.LastIndexByte(at.Partition, '-')+1:] + "@" + at.Offset.String())
	return err
}
