package format

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/arn"
)

// Object is a change to an object in a bucket.
type Object struct {
	Event       string // such as ObjectCreated:Put or ObjectRemoved:Delete
	Bucket      string
	Key         string
	Size        int64
	ETag        string // without quotes
	ContentType string
	Metadata    map[string]string
	VersionID   string
	Revision    uint64 // increases with each change to the key
	Sequence    uint64 // increases with each change to the bucket
	Time        time.Time

	Trigger   string // the name of the trigger that matched
	RequestID string
	SourceIP  string
	Principal string // the caller that made the change
}

type s3Record struct {
	EventVersion string            `json:"eventVersion"`
	EventSource  string            `json:"eventSource"`
	AWSRegion    string            `json:"awsRegion"`
	EventTime    string            `json:"eventTime"`
	EventName    string            `json:"eventName"`
	UserIdentity s3Principal       `json:"userIdentity"`
	Request      map[string]string `json:"requestParameters"`
	Response     map[string]string `json:"responseElements"`
	S3           s3Entity          `json:"s3"`
}

type s3Principal struct {
	PrincipalID string `json:"principalId"`
}

type s3Entity struct {
	SchemaVersion   string   `json:"s3SchemaVersion"`
	ConfigurationID string   `json:"configurationId"`
	Bucket          s3Bucket `json:"bucket"`
	Object          s3Object `json:"object"`
}

type s3Bucket struct {
	Name          string      `json:"name"`
	OwnerIdentity s3Principal `json:"ownerIdentity"`
	ARN           string      `json:"arn"`
}

type s3Object struct {
	Key       string `json:"key"`
	Size      *int64 `json:"size,omitempty"`
	ETag      string `json:"eTag,omitempty"`
	VersionID string `json:"versionId,omitempty"`
	Sequencer string `json:"sequencer"`
}

// S3 encodes object changes as an S3 event. As in S3, keys are query-escaped, so a
// space becomes a plus sign.
func S3(objects []Object) ([]byte, error) {
	return encodeRecords(objects, func(o Object) s3Record {
		var size *int64
		if strings.HasPrefix(o.Event, "ObjectCreated") {
			size = &o.Size
		}
		return s3Record{
			EventVersion: "2.1", EventSource: "aws:s3", AWSRegion: arn.Region, EventTime: timestamp(o.Time), EventName: o.Event,
			UserIdentity: s3Principal{cmp.Or(o.Principal, arn.Account)},
			Request:      map[string]string{"sourceIPAddress": cmp.Or(o.SourceIP, "0.0.0.0")},
			Response:     map[string]string{"x-amz-request-id": o.RequestID, "x-amz-id-2": o.RequestID},
			S3: s3Entity{
				SchemaVersion: "1.0", ConfigurationID: o.Trigger,
				Bucket: s3Bucket{Name: o.Bucket, OwnerIdentity: s3Principal{arn.Account}, ARN: arn.New("s3", o.Bucket)},
				Object: s3Object{
					Key: strings.ReplaceAll(url.QueryEscape(o.Key), "%2F", "/"), Size: size, ETag: o.ETag,
					VersionID: o.VersionID, Sequencer: fmt.Sprintf("%018X", o.Sequence),
				},
			},
		}
	})
}
