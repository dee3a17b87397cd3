package sqs

import (
	"encoding/json"
	"encoding/xml"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/internal/budget"
)

// protocol is one of the two SQS wire protocols.
type protocol interface {
	// parse returns the name of the operation and fills in its parameters.
	parse(r *http.Request, body []byte, into *input) (operation string, err error)
	respond(w http.ResponseWriter, c *call, operation string, out any)
	fail(w http.ResponseWriter, c *call, err error)
}

// targetPrefix precedes the operation name in X-Amz-Target.
const targetPrefix = "AmazonSQS."

// protocolOf detects the protocol. Only JSON clients send X-Amz-Target.
func protocolOf(r *http.Request) protocol {
	if r.Header.Get("X-Amz-Target") != "" {
		return jsonProtocol{}
	}
	return formProtocol{}
}

func write(w http.ResponseWriter, c *call, status int, kind string, body []byte) {
	if err := budget.From(c.ctx()).Cover(int64(len(body))); err != nil {
		protocolOf(c.r).fail(w, c, err)
		return
	}
	h := w.Header()
	if status == http.StatusServiceUnavailable {
		h.Set("Retry-After", "1")
	}
	h.Set("Content-Type", kind)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("X-Amzn-Requestid", c.id)
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client disconnected
}

// jsonProtocol is used by current clients.
type jsonProtocol struct{}

const jsonKind = "application/x-amz-json-1.0"

func (jsonProtocol) parse(r *http.Request, body []byte, into *input) (string, error) {
	name, _ := strings.CutPrefix(r.Header.Get("X-Amz-Target"), targetPrefix)
	if len(body) > 0 && json.Unmarshal(body, into) != nil {
		return name, invalid("The body of the request is malformed.")
	}
	return name, nil
}

func (jsonProtocol) respond(w http.ResponseWriter, c *call, _ string, out any) {
	body, err := json.Marshal(out)
	if err != nil {
		body = []byte("{}") // unreachable: the response types always marshal
	}
	write(w, c, http.StatusOK, jsonKind, body)
}

func (jsonProtocol) fail(w http.ResponseWriter, c *call, err error) {
	e := c.requestError(err)
	body, err := json.Marshal(map[string]string{"__type": "com.amazonaws.sqs#" + e.name(), "message": e.message})
	if err != nil {
		body = []byte("{}")
	}
	w.Header().Set("X-Amzn-Query-Error", e.code+";"+e.fault())
	write(w, c, e.status, jsonKind, body)
}

// formProtocol is the query protocol: form requests and XML responses.
type formProtocol struct{}

const xmlKind = "text/xml"

func (formProtocol) parse(r *http.Request, body []byte, into *input) (string, error) {
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return "", invalid("The body of the request is malformed.")
	}
	for name, values := range r.URL.Query() {
		if form[name] == nil && !strings.HasPrefix(name, "X-Amz-") {
			form[name] = values
		}
	}
	if form.Get("QueueUrl") == "" { // the request went to the queue's own URL
		form.Set("QueueUrl", r.URL.Path)
	}
	return form.Get("Action"), parseForm(form, into)
}

func (formProtocol) respond(w http.ResponseWriter, c *call, operation string, out any) {
	result, err := xml.Marshal(struct {
		XMLName xml.Name
		Result  any
		ID      string `xml:"ResponseMetadata>RequestId"`
	}{xml.Name{Space: "http://queue.amazonaws.com/doc/2012-11-05/", Local: operation + "Response"}, namedElement{operation + "Result", out}, c.id})
	if err != nil {
		result = nil // unreachable: the response types always marshal
	}
	write(w, c, http.StatusOK, xmlKind, append([]byte(xml.Header), result...))
}

// namedElement encodes a value under an element name chosen at run time.
type namedElement struct {
	name  string
	value any
}

// MarshalXML writes the value.
func (i namedElement) MarshalXML(e *xml.Encoder, _ xml.StartElement) error {
	return e.EncodeElement(i.value, xml.StartElement{Name: xml.Name{Local: i.name}})
}

func (formProtocol) fail(w http.ResponseWriter, c *call, err error) {
	e := c.requestError(err)
	body, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"http://queue.amazonaws.com/doc/2012-11-05/ ErrorResponse"`
		Type    string   `xml:"Error>Type"`
		Code    string   `xml:"Error>Code"`
		Message string   `xml:"Error>Message"`
		ID      string   `xml:"RequestId"`
	}{Type: e.fault(), Code: e.code, Message: e.message, ID: c.id})
	if err != nil {
		body = nil
	}
	write(w, c, e.status, xmlKind, append([]byte(xml.Header), body...))
}
