package aws

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"maps"
	"net/http"
	"path"
	"strconv"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/covey-dev/covey/node/auth/sigv4"
)

// maxBody limits a request. It fits 10 MiB of Kinesis records in base64.
const maxBody = 15 << 20

// protocol is one of AWS's wire protocols, named by the content type of its responses.
type protocol string

const (
	json10   protocol = "application/x-amz-json-1.0"
	json11   protocol = "application/x-amz-json-1.1"
	cbor11   protocol = "application/x-amz-cbor-1.1"
	rpcCBOR  protocol = "application/cbor"
	query    protocol = "text/xml"
	restXML  protocol = "application/xml"
	restJSON protocol = "application/json"
)

// protocolOf goes by the request, because the clients of one service differ.
func protocolOf(r *http.Request) protocol {
	contentType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	switch p, service := protocol(contentType), sigv4.Service(r); {
	case r.Header.Get("Smithy-Protocol") == "rpc-v2-cbor":
		return rpcCBOR
	case r.Header.Get("X-Amz-Target") != "":
		if p == json11 || p == cbor11 {
			return p
		}
		return json10
	case contentType == "application/x-www-form-urlencoded", r.URL.Query().Has("Action"):
		return query
	case service == "route53", service == "cloudfront":
		return restXML
	}
	return restJSON
}

// operation returns the operation as the request names it: Action, Prefix.Action or, in
// the REST protocols other than Lambda's, a method and a path.
func (p protocol) operation(r *http.Request, body []byte) string {
	switch p {
	case json10, json11, cbor11:
		return r.Header.Get("X-Amz-Target")
	case rpcCBOR:
		return path.Base(r.URL.Path)
	case query:
		for pair := range bytes.SplitSeq(body, []byte("&")) {
			if name, ok := bytes.CutPrefix(pair, []byte("Action=")); ok {
				return string(name)
			}
		}
		if name := r.URL.Query().Get("Action"); name != "" {
			return name
		}
	}
	if sigv4.Service(r) == "lambda" {
		if name := lambdaOperation(r); name != "" {
			return name
		}
	}
	return r.Method + " " + r.URL.EscapedPath()
}

// fail sends an error. Encoding it cannot fail.
func (p protocol) fail(w http.ResponseWriter, r *http.Request, id string, e *Error) {
	fault := "Receiver"
	if e.SenderFault() {
		fault = "Sender"
	}
	var body []byte
	switch document := map[string]any{"__type": e.Name, "message": e.Message}; p {
	case query, restXML:
		detail := "<Error>" + element("Type", fault) + element("Code", e.Query) + element("Message", e.Message) + "</Error>"
		body = []byte("<ErrorResponse>" + detail + element("RequestId", id) + "</ErrorResponse>")
		if sigv4.Service(r) == "ec2" {
			body = []byte("<Response><Errors>" + detail + "</Errors>" + element("RequestID", id) + "</Response>")
		}
	case cbor11, rpcCBOR:
		w.Header().Set("X-Amzn-Errortype", e.Name)
		body, _ = cbor.Marshal(document)
	default:
		w.Header().Set("X-Amzn-Errortype", e.Name)
		maps.Copy(document, e.Members)
		body, _ = json.Marshal(document)
	}
	if strings.HasPrefix(r.Header.Get("X-Amz-Target"), "AmazonSQS.") {
		// SQS moved to JSON, but its clients still report the old codes.
		w.Header().Set("X-Amzn-Query-Error", e.Query+";"+fault)
	}
	if e.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	p.write(w, id, e.Status, body)
}

func (p protocol) write(w http.ResponseWriter, id string, status int, body []byte) {
	h := w.Header()
	if p == rpcCBOR {
		h.Set("Smithy-Protocol", "rpc-v2-cbor")
	}
	h.Set("Content-Type", string(p))
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("X-Amzn-Requestid", id)
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client disconnected
}

func element(name, text string) string {
	var escaped strings.Builder
	_ = xml.EscapeText(&escaped, []byte(text)) // a Builder never fails
	return "<" + name + ">" + escaped.String() + "</" + name + ">"
}
