package format

import (
	"cmp"
	"crypto/md5" //nolint:gosec // SQS's checksum, not a security measure
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/arn"
)

// ReceiptPrefix starts the receipt handles in SQS events.
const ReceiptPrefix = "trigger-"

type sqsRecord struct {
	MessageID         string                  `json:"messageId"`
	ReceiptHandle     string                  `json:"receiptHandle"`
	Body              string                  `json:"body"`
	Attributes        map[string]string       `json:"attributes"`
	MessageAttributes map[string]sqsAttribute `json:"messageAttributes"`
	MD5OfAttributes   string                  `json:"md5OfMessageAttributes,omitempty"`
	MD5OfBody         string                  `json:"md5OfBody"`
	EventSource       string                  `json:"eventSource"`
	EventSourceARN    string                  `json:"eventSourceARN"`
	AWSRegion         string                  `json:"awsRegion"`
}

type sqsAttribute struct {
	StringValue      *string   `json:"stringValue,omitempty"`
	BinaryValue      string    `json:"binaryValue,omitempty"`
	StringListValues [0]string `json:"stringListValues"`
	BinaryListValues [0]string `json:"binaryListValues"`
	DataType         string    `json:"dataType"`
}

// SQS encodes queue messages as an SQS event.
func SQS(messages []Message) ([]byte, error) {
	return encodeRecords(messages, func(m Message) sqsRecord {
		body, attributes := m.Text()
		r := sqsRecord{
			MessageID: m.ID, ReceiptHandle: ReceiptPrefix + m.ID + "-" + strconv.Itoa(m.Attempt), Body: body, MD5OfBody: MD5([]byte(body)),
			Attributes: m.SQSAttributes(), MessageAttributes: map[string]sqsAttribute{}, MD5OfAttributes: MD5OfAttributes(attributes),
			EventSource: "aws:sqs", EventSourceARN: arn.New("sqs", m.Source), AWSRegion: arn.Region,
		}
		for name, a := range attributes {
			v := sqsAttribute{DataType: a.Type, StringValue: &a.Value}
			if a.Binary() {
				v.StringValue = nil
				v.BinaryValue = a.Value
			}
			r.MessageAttributes[name] = v
		}
		return r
	})
}

// Text returns the body and the sender's attributes for SQS and SNS. They allow only UTF-8,
// so any other body is base64-encoded and marked with Content-Transfer-Encoding.
func (m Message) Text() (string, map[string]events.Attribute) {
	body, encoded := text(m.Body)
	attributes := events.SenderAttributes(m.Attributes)
	if encoded {
		attributes["Content-Transfer-Encoding"] = events.Attribute{Type: "String", Value: "base64"}
	}
	return body, attributes
}

// SQSAttributes returns the system attributes of a queue's message.
func (m Message) SQSAttributes() map[string]string {
	all := map[string]string{
		"ApproximateReceiveCount": strconv.Itoa(m.Attempt),
		"SenderId":                cmp.Or(m.Attributes[events.AttrCaller], arn.Account),
		"SentTimestamp":           millis(m.Time),
		// The first receive time is not stored. The send time is a lower bound.
		"ApproximateFirstReceiveTimestamp": millis(m.Time),
	}
	if m.Group != "" {
		all["MessageGroupId"] = m.Group
	}
	if m.Key != "" {
		all["MessageGroupId"] = m.Key
		all["MessageDeduplicationId"] = cmp.Or(m.Attributes[events.AttrDedup], m.ID)
		all["SequenceNumber"] = Sequence(m.Position)
	}
	return all
}

// Sequence formats a position as a sequence number, which also sorts as text.
func Sequence(position uint64) string { return fmt.Sprintf("1%019d", position) }

// MD5 returns a checksum in hex.
func MD5(data []byte) string { return fmt.Sprintf("%x", md5.Sum(data)) } //nolint:gosec // see the import

// MD5OfAttributes returns the checksum that SQS specifies, or "" without attributes.
func MD5OfAttributes(all map[string]events.Attribute) string {
	if len(all) == 0 {
		return ""
	}
	var b []byte
	field := func(data []byte) { b = append(binary.BigEndian.AppendUint32(b, uint32(len(data))), data...) }
	for _, name := range slices.Sorted(maps.Keys(all)) {
		a := all[name]
		transport := byte(1)
		if a.Binary() {
			transport = 2
		}
		field([]byte(name))
		field([]byte(a.Type))
		b = append(b, transport)
		field(a.Bytes())
	}
	return MD5(b)
}
