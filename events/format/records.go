package format

import (
	"bytes"
	"crypto/md5" //nolint:gosec // the SQS format requires an MD5 checksum
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"
)

type sqsRecord struct {
	MessageID         string                  `json:"messageId"`
	ReceiptHandle     string                  `json:"receiptHandle"`
	Body              string                  `json:"body"`
	Attributes        map[string]string       `json:"attributes"`
	MessageAttributes map[string]sqsAttribute `json:"messageAttributes"`
	MD5OfBody         string                  `json:"md5OfBody"`
	EventSource       string                  `json:"eventSource"`
	EventSourceARN    string                  `json:"eventSourceARN"`
	AWSRegion         string                  `json:"awsRegion"`
}

type sqsAttribute struct {
	StringValue      string   `json:"stringValue"`
	StringListValues []string `json:"stringListValues"`
	BinaryListValues []string `json:"binaryListValues"`
	DataType         string   `json:"dataType"`
}

// SQS encodes queue messages as an SQS event. SQS allows only UTF-8, so other bodies
// are base64-encoded and marked with a Content-Transfer-Encoding message attribute.
func SQS(from Origin, messages []Message) ([]byte, error) {
	return encodeRecords(messages, func(m Message) sqsRecord {
		body, encoded := text(m.Body)
		sum := md5.Sum([]byte(body)) //nolint:gosec // see the import
		r := sqsRecord{
			MessageID: m.ID, ReceiptHandle: m.ID + "#" + strconv.Itoa(m.Attempt), Body: body,
			Attributes: map[string]string{
				"ApproximateReceiveCount":          strconv.Itoa(m.Attempt),
				"SentTimestamp":                    millis(m.Time),
				"SenderId":                         from.Account,
				"ApproximateFirstReceiveTimestamp": millis(m.FirstAttempt),
			},
			MessageAttributes: map[string]sqsAttribute{},
			MD5OfBody:         hex.EncodeToString(sum[:]),
			EventSource:       "aws:sqs", EventSourceARN: from.arn("sqs", m.Source), AWSRegion: from.Region,
		}
		if m.Key != "" {
			r.Attributes["MessageGroupId"] = m.Key
			r.Attributes["MessageDeduplicationId"] = m.ID
			r.Attributes["SequenceNumber"] = strconv.FormatUint(m.Position, 10)
		}
		for name, v := range m.Attributes {
			r.MessageAttributes[name] = sqsString(v)
		}
		if encoded {
			r.MessageAttributes["Content-Transfer-Encoding"] = sqsString("base64")
		}
		return r
	})
}

func sqsString(v string) sqsAttribute {
	return sqsAttribute{StringValue: v, StringListValues: []string{}, BinaryListValues: []string{}, DataType: "String"}
}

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
// are unsigned, because only Covey delivers them. Non-UTF-8 bodies are base64-encoded
// as in [SQS].
func SNS(from Origin, subscription string, messages []Message) ([]byte, error) {
	return encodeRecords(messages, func(m Message) snsRecord {
		body, encoded := text(m.Body)
		topic := from.arn("sns", m.Source)
		r := snsRecord{
			EventSource: "aws:sns", EventVersion: "1.0", EventSubscriptionARN: topic + ":" + subscription,
			SNS: snsMessage{
				Type: "Notification", MessageID: m.ID, TopicARN: topic, Message: body,
				Timestamp: timestamp(m.Time), SignatureVersion: "1", MessageAttributes: map[string]snsAttribute{},
			},
		}
		if m.Subject != "" {
			r.SNS.Subject = &m.Subject
		}
		for name, v := range m.Attributes {
			r.SNS.MessageAttributes[name] = snsAttribute{Type: "String", Value: v}
		}
		if encoded {
			r.SNS.MessageAttributes["Content-Transfer-Encoding"] = snsAttribute{Type: "String", Value: "base64"}
		}
		return r
	})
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
func Kinesis(from Origin, messages []Message) ([]byte, error) {
	return encodeRecords(messages, func(m Message) kinesisRecord {
		position := strconv.FormatUint(m.Position, 10)
		return kinesisRecord{
			Kinesis: kinesisData{
				SchemaVersion: "1.0", PartitionKey: m.Key, SequenceNumber: position,
				Data: append([]byte{}, m.Body...), Arrival: seconds(m.Time),
			},
			EventSource: "aws:kinesis", EventVersion: "1.0", EventName: "aws:kinesis:record",
			EventID:           "shardId-000000000000:" + position,
			InvokeIdentityARN: "arn:aws:iam::" + from.Account + ":role/covey",
			AWSRegion:         from.Region, EventSourceARN: from.arn("kinesis", "stream/"+m.Source),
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
func EventBridge(from Origin, m Message) ([]byte, error) {
	if !json.Valid(m.Body) {
		return nil, fmt.Errorf("event %s: the body of a bus event must be JSON", m.ID)
	}
	return encode(busEvent{
		Version: "0", ID: m.ID, DetailType: m.Type, Source: m.Source, Account: from.Account, Region: from.Region,
		Time: m.Time.UTC().Format(time.RFC3339), Resources: []string{}, Detail: m.Body,
	})
}

// Scheduled encodes an EventBridge scheduled event. m.Source is the schedule's name and
// m.Time is the scheduled time. A schedule with a custom input sends that instead.
func Scheduled(from Origin, m Message) ([]byte, error) {
	return encode(busEvent{
		Version: "0", ID: m.ID, DetailType: "Scheduled Event", Source: "aws.events", Account: from.Account, Region: from.Region,
		Time: m.Time.UTC().Format(time.RFC3339), Resources: []string{from.arn("events", "rule/"+m.Source)}, Detail: json.RawMessage("{}"),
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
		Failures []struct {
			ID string `json:"itemIdentifier"`
		} `json:"batchItemFailures"`
	}
	if err := json.Unmarshal(reply, &r); err != nil {
		return nil, fmt.Errorf("read batchItemFailures from the reply: %w", err)
	}
	for i, f := range r.Failures {
		switch {
		case f.ID == "":
			return nil, fmt.Errorf("batchItemFailures[%d] in the reply has no itemIdentifier", i)
		case !slices.Contains(batch, f.ID):
			return nil, fmt.Errorf("batchItemFailures[%d] in the reply names %q, which is not in the batch", i, f.ID)
		case !slices.Contains(failed, f.ID):
			failed = append(failed, f.ID)
		}
	}
	return failed, nil
}
