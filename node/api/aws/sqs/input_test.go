package sqs

import (
	"net/url"
	"strings"
	"testing"
)

func TestFormsMeanTheSameAsJSON(t *testing.T) {
	t.Parallel()
	form, err := url.ParseQuery("Action=SendMessageBatch&QueueUrl=u&SendMessageBatchRequestEntry.10.Id=b&SendMessageBatchRequestEntry.2.Id=a" +
		"&SendMessageBatchRequestEntry.2.DelaySeconds=3&SendMessageBatchRequestEntry.2.MessageAttribute.1.Name=n" +
		"&SendMessageBatchRequestEntry.2.MessageAttribute.1.Value.DataType=Number&SendMessageBatchRequestEntry.2.MessageAttribute.1.Value.StringValue=7" +
		"&AttributeName.1=All&WaitTimeSeconds=20")
	if err != nil {
		t.Fatal(err)
	}
	var in input
	if err := parseForm(form, &in); err != nil {
		t.Fatal(err)
	}
	if len(in.Entries) != 2 || in.Entries[0].ID != "a" || in.Entries[1].ID != "b" || *in.Entries[0].Delay != 3 ||
		in.Entries[0].MessageAttributes["n"] != (attribute{DataType: "Number", StringValue: "7"}) ||
		len(in.AttributeNames) != 1 || *in.Wait != 20 || in.QueueURL != "u" {
		t.Errorf("got %+v", in)
	}
}

// FuzzForm checks that any form either parses or is rejected.
func FuzzForm(f *testing.F) {
	f.Add("A.1=x&A=y&MessageAttribute=z")
	f.Add("MessageAttribute.1.Name=a&MessageAttribute.1.Value.DataType=String&Entries.1.Id=2&.=.&..=")
	f.Fuzz(func(t *testing.T, text string) {
		form, err := url.ParseQuery(text)
		if err != nil {
			return
		}
		var in input
		_ = parseForm(form, &in)
	})
}

func TestFormsAreNotNestedWithoutEnd(t *testing.T) {
	t.Parallel()
	var in input
	if err := parseForm(map[string][]string{strings.Repeat("a.", maxBody/2-1) + "a": {"1"}}, &in); err == nil {
		t.Error("a parameter of two million parts was understood")
	}
}
