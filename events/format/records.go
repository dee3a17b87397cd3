package format

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/arn"
)

// Shard is the ID of a stream's only shard.
const Shard = "shardId-000000000000"

// snsURL fills the fields that parsers require to be URLs. It never resolves.
const snsURL = "https://sns.covey.invalid/"

type snsRecord struct {
	EventSource          string     `json:"EventSource"`
	EventVersion         string     `json:"EventVersion"`
	EventSubscriptionARN string     `json:"EventSubscriptionArn"`
	SNS                  snsMessage `json:"Sns"`
}

type snsMessage struct {
	Type              string                  `json:"Type"`
	MessageID         string                  `json:"MessageId"`
	TopicARN          string                  `json:"TopicArn"`
	Subject           *string                 `json:"Subject"`
	Message           string                  `json:"Message"`
	Timestamp         string                  `json:"Timestamp"`
	SignatureVersion  string                  `json:"SignatureVersion"`
	Signature         string                  `json:"Signature"`
	SigningCertURL    string                  `json:"SigningCertUrl"`
	UnsubscribeURL    string                  `json:"UnsubscribeUrl"`
	MessageAttributes map[string]snsAttribute `json:"MessageAttributes"`
}

type snsAttribute struct {
	Type  string `json:"Type"`
	Value string `json:"Value"`
}

// SNS encodes topic messages as an SNS event for the named subscription. The messages
// are unsigned, because only Covey delivers them.
func SNS(subscription string, messages []Message) ([]byte, error) {
	return encodeRecords(messages, func(m Message) snsRecord {
		m.Attributes = maps.Clone(m.Attributes)
		delete(m.Attributes, events.AttrSubject)
		body, attributes := m.Text()
		topic := arn.New("sns", m.Source)
		r := snsRecord{
			EventSource: "aws:sns", EventVersion: "1.0", EventSubscriptionARN: topic + ":" + subscription,
			SNS: snsMessage{
				Type: "Notification", MessageID: m.ID, TopicARN: topic, Message: body,
				Timestamp: timestamp(m.Time), SignatureVersion: "1", MessageAttributes: map[string]snsAttribute{},
				SigningCertURL: snsURL + "unsigned.pem", UnsubscribeURL: snsURL + "?Action=Unsubscribe",
			},
		}
		if m.Subject != "" {
			r.SNS.Subject = &m.Subject
		}
		for name, a := range attributes {
			v := snsAttribute{Type: "String", Value: a.Value} // SNS passes numbers and arrays to Lambda as strings
			if a.Binary() {
				v.Type = "Binary"
			}
			r.SNS.MessageAttributes[name] = v
		}
		return r
	})
}

// Notification encodes a topic's message as SNS sends it to a queue or a server. Unlike Lambda's
// record, it spells URL in capitals, omits what is empty, and keeps the types of attributes.
func Notification(m Message) ([]byte, error) {
	m.Attributes = maps.Clone(m.Attributes)
	delete(m.Attributes, events.AttrSubject)
	body, attributes := m.Text()
	all := map[string]any{
		"Type": "Notification", "MessageId": m.ID, "TopicArn": arn.New("sns", m.Source), "Message": body, "Timestamp": timestamp(m.Time),
		"SignatureVersion": "1", "Signature": "", "SigningCertURL": snsURL + "unsigned.pem", "UnsubscribeURL": snsURL + "?Action=Unsubscribe",
	}
	if m.Subject != "" {
		all["Subject"] = m.Subject
	}
	typed := map[string]snsAttribute{}
	for name, a := range attributes {
		typed[name] = snsAttribute{Type: a.Type, Value: a.Value}
	}
	if len(typed) > 0 {
		all["MessageAttributes"] = typed
	}
	return encode(all)
}

type kinesisRecord struct {
	Kinesis           kinesisData `json:"kinesis"`
	EventSource       string      `json:"eventSource"`
	EventVersion      string      `json:"eventVersion"`
	EventID           string      `json:"eventID"`
	EventName         string      `json:"eventName"`
	InvokeIdentityARN string      `json:"invokeIdentityArn"`
	AWSRegion         string      `json:"awsRegion"`
	EventSourceARN    string      `json:"eventSourceARN"`
}

type kinesisData struct {
	SchemaVersion  string  `json:"kinesisSchemaVersion"`
	PartitionKey   string  `json:"partitionKey"`
	SequenceNumber string  `json:"sequenceNumber"`
	Data           []byte  `json:"data"`
	Arrival        float64 `json:"approximateArrivalTimestamp"`
}

// Kinesis encodes stream records as a Kinesis event. Functions report failed records by
// sequence number, which is the position.
func Kinesis(messages []Message) ([]byte, error) {
	return encodeRecords(messages, func(m Message) kinesisRecord {
		position := strconv.FormatUint(m.Position, 10)
		if m.Body == nil && !m.Tombstone {
			m.Body = []byte{}
		}
		return kinesisRecord{
			Kinesis: kinesisData{
				SchemaVersion: "1.0", PartitionKey: cmp.Or(m.Key, m.ID), SequenceNumber: position,
				Data: m.Body, Arrival: seconds(m.Time),
			},
			EventSource: "aws:kinesis", EventVersion: "1.0", EventName: "aws:kinesis:record",
			EventID:           Shard + ":" + position,
			InvokeIdentityARN: arn.New("iam", "role/covey"),
			AWSRegion:         arn.Region, EventSourceARN: arn.New("kinesis", "stream/"+m.Source),
		}
	})
}

func seconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

type busEvent struct {
	Version    string          `json:"version"`
	ID         string          `json:"id"`
	DetailType string          `json:"detail-type"`
	Source     string          `json:"source"`
	Account    string          `json:"account"`
	Time       string          `json:"time"`
	Region     string          `json:"region"`
	Resources  []string        `json:"resources"`
	Detail     json.RawMessage `json:"detail"`
}

// EventBridge encodes m as an EventBridge event, the format that patterns match. Type
// becomes detail-type, and Body, which must be JSON, becomes detail.
func EventBridge(m Message) ([]byte, error) {
	if !json.Valid(m.Body) {
		return nil, fmt.Errorf("event %s: the body of a bus event must be JSON", m.ID)
	}
	resources := []string{}
	if list := m.Attributes[events.AttrResources]; list != "" {
		_ = json.Unmarshal([]byte(list), &resources) // Covey encoded it
	}
	return encode(busEvent{
		Version: "0", ID: m.ID, DetailType: m.Type, Source: m.Source, Account: arn.Account, Region: arn.Region,
		Time: m.happened().UTC().Format(time.RFC3339), Resources: resources, Detail: m.Body,
	})
}

// Scheduled encodes an EventBridge scheduled event. m.Source is the schedule's name and
// m.Time is the scheduled time. A schedule with a custom input sends that instead.
func Scheduled(m Message) ([]byte, error) {
	return encode(busEvent{
		Version: "0", ID: m.ID, DetailType: "Scheduled Event", Source: "aws.events", Account: arn.Account, Region: arn.Region,
		Time: m.Time.UTC().Format(time.RFC3339), Resources: []string{arn.New("events", "rule/"+m.Source)}, Detail: json.RawMessage("{}"),
	})
}

// ParseFailures returns the failed messages listed in a partial batch response:
// {"batchItemFailures": [{"itemIdentifier": "ID"}]}. batch holds the IDs of all
// messages or, for a stream, their positions.
//
// As in Lambda, an empty response, null, or a missing or empty list means that all
// messages succeeded. On error, the caller must fail the whole batch, because a message
// acknowledged by mistake is lost.
func ParseFailures(reply []byte, batch []string) (failed []string, err error) {
	reply = bytes.TrimSpace(reply)
	if len(reply) == 0 {
		return nil, nil
	}
	var r struct {
		Failures small[[]struct {
			ID itemID `json:"itemIdentifier"`
		}] `json:"batchItemFailures"`
	}
	if err := json.Unmarshal(reply, &r); err != nil {
		return nil, fmt.Errorf("read batchItemFailures from the reply: %w", err)
	}
	for i, f := range r.Failures.value {
		switch {
		case f.ID == "":
			return nil, fmt.Errorf("batchItemFailures[%d] in the reply has no itemIdentifier", i)
		case !slices.Contains(batch, string(f.ID)):
			return nil, fmt.Errorf("batchItemFailures[%d] in the reply names %q, which is not in the batch", i, f.ID)
		case !slices.Contains(failed, string(f.ID)):
			failed = append(failed, string(f.ID))
		}
	}
	return failed, nil
}

// maxRetryDelay is the longest delay that a failed message may ask for.
const maxRetryDelay = 24 * time.Hour

// ParseRetryDelays returns the delays that the items of a partial batch response ask for in "delaySeconds", by ID.
// That is an extension of Lambda's format. It ignores a value that is no such number.
func ParseRetryDelays(reply []byte) map[string]time.Duration {
	if !bytes.Contains(reply, []byte("delaySeconds")) {
		return nil
	}
	var r struct {
		Failures small[[]struct {
			ID    itemID          `json:"itemIdentifier"`
			Delay json.RawMessage `json:"delaySeconds"`
		}] `json:"batchItemFailures"`
	}
	_ = json.Unmarshal(reply, &r) // ParseFailures reports that
	delays := map[string]time.Duration{}
	for _, f := range r.Failures.value {
		if seconds, err := strconv.ParseUint(string(f.Delay), 10, 32); err == nil {
			delays[string(f.ID)] = min(time.Duration(seconds)*time.Second, maxRetryDelay)
		}
	}
	return delays
}
