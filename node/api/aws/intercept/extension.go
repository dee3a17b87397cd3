package intercept

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/httptext"
	"github.com/covey-dev/covey/node/auth"
)

const (
	// portVariable is the setting of AWS's Parameters and Secrets extension that names its port.
	// A function that has it gets the extension.
	portVariable = "PARAMETERS_SECRETS_EXTENSION_HTTP_PORT"
	// tokenHeader must hold AWS_SESSION_TOKEN, so that a function which fetches a stranger's URL reveals no secret.
	tokenHeader = "X-Aws-Parameters-Secrets-Token"

	extensionTimeout = 30 * time.Second
	// maxExtensionHead is in bytes. A name has at most 2,048 characters.
	maxExtensionHead = 16 << 10
)

// extension stands in for the Parameters and Secrets extension of one instance. Like the original, it is
// a client that signs with the instance's key, so the services authorize and audit its requests as usual.
// It has no cache. See https://docs.aws.amazon.com/secretsmanager/latest/userguide/retrieving-secrets_lambda.html.
type extension struct {
	*Interceptor
	caller               auth.Caller
	port                 uint16
	keyID, secret, token string
}

// extensionPort returns the port that a function's variables name, or 0. It logs a value that is no port.
func extensionPort(g executor.Guest) uint16 {
	text := g.Env[portVariable]
	if text == "" {
		return 0
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		g.Log("the Parameters and Secrets extension is off, because " + portVariable + " is not a port; set it to 2773")
		return 0
	}
	return uint16(port)
}

// listensOn reports whether an address inside the instance is the extension's. A nil extension has none.
func (e *extension) listensOn(to netip.AddrPort) bool {
	return e != nil && to.Port() == e.port && to.Addr().Unmap().IsLoopback()
}

// serve answers the requests of one connection, until it is closed or ctx is done.
func (e *extension) serve(ctx context.Context, c net.Conn) {
	// A request's own context would end when its client closes only the sending side.
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { e.answer(ctx, w, r) })
	server := &http.Server{Handler: handler, ReadTimeout: extensionTimeout, IdleTimeout: -1, MaxHeaderBytes: maxExtensionHead}
	listener := NewListener()
	var accepting sync.WaitGroup
	accepting.Go(func() { _ = server.Serve(listener) }) // it ends with ErrServerClosed
	listener.serve(ctx, c, e.caller)
	_ = server.Close() // closing a Listener never fails
	accepting.Wait()
}

func (e *extension) answer(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	if subtle.ConstantTimeCompare([]byte(r.Header.Get(tokenHeader)), []byte(e.token)) != 1 {
		http.Error(w, "send the value of AWS_SESSION_TOKEN in the header "+tokenHeader, http.StatusUnauthorized)
		return
	}
	op, ok := operationOf(r.URL)
	if !ok || r.Method != http.MethodGet {
		http.Error(w, "use GET /secretsmanager/get?secretId=NAME or GET /systemsmanager/parameters/get?name=NAME", http.StatusNotFound)
		return
	}
	status, output, err := e.call(ctx, op)
	if err != nil {
		http.Error(w, "the node did not answer; try again: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	formatDate(output, "CreatedDate")
	if parameter, ok := output["Parameter"].(map[string]any); ok {
		formatDate(parameter, "LastModifiedDate")
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(output) // fails only if the client disconnected
}

// operation is a request in AWS's JSON protocol.
type operation struct {
	service, target string
	input           map[string]string
}

// operationOf returns the request that one of the extension's URLs stands for.
func operationOf(u *url.URL) (_ operation, ok bool) {
	query := httptext.Query(u.RawQuery)
	switch u.Path {
	case "/secretsmanager/get", "/secretsmanager/get/":
		input := map[string]string{"SecretId": query.Get("secretId")}
		for member, name := range map[string]string{"VersionId": "versionId", "VersionStage": "versionStage"} {
			if query.Has(name) {
				input[member] = query.Get(name)
			}
		}
		return operation{"secretsmanager", "secretsmanager.GetSecretValue", input}, true
	case "/systemsmanager/parameters/get", "/systemsmanager/parameters/get/":
		name := query.Get("name")
		if selector := cmp.Or(query.Get("version"), query.Get("label")); selector != "" {
			name += ":" + selector
		}
		return operation{"ssm", "AmazonSSM.GetParameter", map[string]string{"Name": name}}, true
	}
	return operation{}, false
}

// call sends an operation to the node's services, and returns their answer, which may be an error document.
func (e *extension) call(ctx context.Context, op operation) (status int, output map[string]any, err error) {
	request, err := e.sign(op)
	if err != nil {
		return 0, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, extensionTimeout)
	client, server := net.Pipe()
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	work.Go(func() {
		e.Plain.serve(ctx, server, e.caller)
		_ = server.Close() // this also ends the client's reads and writes
	})
	work.Go(func() { _ = request.Write(client) }) // the node may answer before it has read everything
	response, err := http.ReadResponse(bufio.NewReader(client), request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, nil, err
	}
	err = json.Unmarshal(body, &output)
	return response.StatusCode, output, err
}

func (e *extension) sign(op operation) (*http.Request, error) {
	body, err := json.Marshal(op.input)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequest(http.MethodPost, e.URL.String()+"/", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	digest := sha256.Sum256(body)
	request.Header.Set("Content-Type", "application/x-amz-json-1.1")
	request.Header.Set("X-Amz-Target", op.target)
	request.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(digest[:]))
	return signer.SignV4WithServiceType(*request, e.keyID, e.secret, "", arn.Region, op.service), nil
}

// formatDate turns a member in Unix seconds, as the services send it, into RFC 3339, as the extension does.
func formatDate(object map[string]any, member string) {
	if seconds, ok := object[member].(float64); ok {
		object[member] = time.UnixMilli(int64(seconds * 1000)).UTC()
	}
}
