package client

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"
)

const (
	// maxBatchBytes keeps a batch below what every runtime takes.
	maxBatchBytes = 4 << 20
	// maxBatchResponse limits the response that Map divides in memory.
	maxBatchResponse = 64 << 20
	// batchLinger is how long a batch waits for its next input.
	batchLinger = 250 * time.Millisecond
)

// mapBatch is the batch that is being filled.
type mapBatch struct {
	items []*mapItem
	bytes int
	grown time.Time
}

// checkElement returns why an input cannot be part of a batch, or nil.
func checkElement(in MapInput) error {
	if in.Output != nil {
		return errors.New("the result of an input in a batch cannot go to a bucket")
	}
	if !json.Valid(in.Body) {
		return errors.New("an input in a batch must be JSON")
	}
	return nil
}

func (r *mapRun) addToBatch(item *mapItem, element []byte) {
	if r.batch.bytes+len(element) > maxBatchBytes {
		r.closeBatch()
	}
	item.element = element
	r.batch.items = append(r.batch.items, item)
	r.batch.bytes += len(element)
	r.batch.grown = time.Now()
}

func (r *mapRun) closeBatch() {
	if len(r.batch.items) > 0 {
		r.enqueueBatch(r.batch.items)
	}
	r.batch = mapBatch{}
}

// closeStaleBatch sends a short batch if its next input does not come, or cannot be read before this one has its result.
func (r *mapRun) closeStaleBatch() {
	if time.Since(r.batch.grown) > batchLinger && (r.wantsInput() || r.idle()) {
		r.closeBatch()
	}
}

func (r *mapRun) enqueueBatch(items []*mapItem) {
	elements := make([][]byte, len(items))
	for i, item := range items {
		elements[i] = item.element
	}
	r.enqueue(items, MapInput{Body: fmt.Appendf(nil, "[%s]", bytes.Join(elements, []byte(","))), ContentType: "application/json"})
}

// divide returns the results of a batch of n inputs. It removes the response's file.
func divide(response MapResult, n int) ([]MapResult, error) {
	if response.File != "" {
		defer os.Remove(response.File)
		if response.Call.Bytes > maxBatchResponse {
			return nil, fmt.Errorf("the response to a batch has %d bytes, and the limit is %d", response.Call.Bytes, maxBatchResponse)
		}
		var err error
		if response.Body, err = os.ReadFile(response.File); err != nil {
			return nil, err
		}
	}
	elements := firstElements(response.Body, n+1)
	if len(elements) != n {
		return nil, fmt.Errorf("%w: a batch needs an array with one result for each input, but the function returned %.100q", ErrFunction, response.Body)
	}
	results := make([]MapResult, n)
	for i, element := range elements {
		results[i] = MapResult{Body: element, SHA256: sha256.Sum256(element)}
	}
	return results, nil
}

// firstElements returns up to limit elements of a JSON array, and none of any other text.
// Decoding all of a hostile response could take gigabytes.
func firstElements(text []byte, limit int) (elements []json.RawMessage) {
	array := json.NewDecoder(bytes.NewReader(text))
	if first, err := array.Token(); err != nil || first != json.Delim('[') || !json.Valid(text) {
		return nil
	}
	for len(elements) < limit && array.More() {
		var element json.RawMessage
		_ = array.Decode(&element) // the text is valid
		elements = append(elements, element)
	}
	return elements
}
