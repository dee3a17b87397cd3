package host

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// PartitionsVariable holds a JSON object with the partition key of each table of documents that has one.
const PartitionsVariable = "AZURE_PARTITION_KEYS"

// read returns the value of an input. It is empty if the item does not exist.
func (h *host) read(ctx context.Context, in *invocation, declared *Binding) (data, error) {
	b, err := in.resolve(declared)
	if err != nil {
		return data{}, err
	}
	var value data
	switch b.Service {
	case Blob:
		var content []byte
		_, content, err = readBlob(ctx, b.Source, b.Key)
		value = payloadData(content, b.dataType)
	case Table:
		value, err = readRows(ctx, &b)
	default:
		value, err = h.readDocuments(ctx, &b, declared.ChoosesPartition())
	}
	if errors.Is(err, covey.ErrNotFound) {
		return data{}, nil
	}
	return value, err
}

// write stores the value of an output. The items of a list keep their order.
func (h *host) write(ctx context.Context, in *invocation, declared *Binding, value data) error {
	b, err := in.resolve(declared)
	if err != nil {
		return err
	}
	if b.Service == Blob {
		_, err := covey.Bucket(b.Source).Put(ctx, b.Key, value.content())
		return err
	}
	for _, item := range value.items() {
		switch b.Service {
		case Table:
			err = writeRow(ctx, &b, item)
		case CosmosDB:
			err = h.writeDocument(ctx, &b, item)
		case EventGrid:
			err = publish(ctx, &b, in.Function, item)
		default:
			err = send(ctx, &b, item)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func send(ctx context.Context, b *Binding, body []byte) error {
	to := map[string]func(string) covey.Source{"queue": covey.Queue, "topic": covey.Topic, "stream": covey.Stream}[b.Kind](b.Source)
	var payload any = body
	if json.Valid(body) {
		payload = json.RawMessage(body)
	}
	_, err := to.Send(ctx, payload)
	return err
}

// EventSource is the source of the events that a function publishes to Event Grid's bus.
func (f *Function) EventSource() string { return "azure." + f.Name }

// publish sends an event of Event Grid whole, so that a pattern can match its subject too.
func publish(ctx context.Context, b *Binding, from *Function, event []byte) error {
	object := objectOf(event)
	kind := cmp.Or(textOf(fieldOf(object, "eventType")), textOf(object["type"]))
	if kind == "" {
		return errors.New("an event must be an object with an eventType or a type")
	}
	_, err := covey.Bus(b.Source).Send(ctx, json.RawMessage(event), covey.WithType(kind), covey.WithAttribute("source", from.EventSource()))
	return err
}

// splitBlobPath splits CONTAINER/NAME, or a blob's URL.
func splitBlobPath(path string) (container, name string) {
	if address, err := url.Parse(path); err == nil && address.Host != "" {
		path = strings.TrimPrefix(address.Path, "/")
	}
	container, name, _ = strings.Cut(path, "/")
	return container, name
}

func readBlob(ctx context.Context, bucket, key string) (*covey.Item, []byte, error) {
	r, err := covey.Bucket(bucket).Open(ctx, key)
	if err != nil {
		return nil, nil, err
	} else if r.Size > maxBody {
		return nil, nil, fmt.Errorf("%s/%s has %d bytes, and a binding holds at most %d MiB", bucket, key, r.Size, maxBody>>20)
	}
	content := make([]byte, r.Size)
	_, err = io.ReadFull(r, content)
	return r.Item, content, err
}

// list returns the items with a prefix that keep accepts, as a JSON array. A limit of 0 means all.
func list(ctx context.Context, table, prefix string, limit int, keep func([]byte) bool) (data, error) {
	all := []json.RawMessage{}
	size := 0
	for item, err := range covey.Table(table).List(ctx, prefix) {
		if err != nil {
			return data{}, err
		} else if !keep(item.Value) {
			continue
		}
		size += len(item.Value)
		if size > maxBody {
			return data{}, fmt.Errorf("the items of the table %s have more than %d MiB; name one", table, maxBody>>20)
		}
		all = append(all, item.Value)
		if len(all) == limit {
			break
		}
	}
	return jsonData(all), nil
}

// rowKey returns the key of a row of Table storage. Azure forbids slashes in both parts, so it is unambiguous.
func rowKey(partition, row string) (string, error) {
	if strings.Contains(partition+row, "/") {
		return "", fmt.Errorf("the PartitionKey %.100q and the RowKey %.100q must not contain a slash", partition, row)
	}
	return partition + "/" + row, nil
}

func readRows(ctx context.Context, b *Binding) (data, error) {
	key, err := rowKey(b.Partition, b.Key)
	if err != nil {
		return data{}, err
	} else if b.Key == "" {
		return list(ctx, b.Source, strings.TrimPrefix(key, "/"), b.maxItems, json.Valid)
	}
	item, err := covey.Table(b.Source).Get(ctx, key)
	if err != nil {
		return data{}, err
	}
	return data{JSON: new(string(item.Value))}, nil
}

// writeRow inserts a row. Only one with the ETag "*" replaces another: stored rows have no ETag, so no other can match.
func writeRow(ctx context.Context, b *Binding, item []byte) error {
	row := objectOf(item)
	partition := cmp.Or(textOf(fieldOf(row, "PartitionKey")), b.Partition)
	name := cmp.Or(textOf(fieldOf(row, "RowKey")), b.Key)
	if row == nil || partition == "" || name == "" {
		return errors.New("a row must be an object with a PartitionKey and a RowKey")
	}
	key, err := rowKey(partition, name)
	if err != nil {
		return err
	}
	conditions := []covey.ItemOption{covey.IfRevision(0)}
	for field := range row {
		switch strings.ToLower(field) {
		case "etag", "odata.etag":
			if row[field] == "*" {
				conditions = nil
			}
			delete(row, field)
		case "partitionkey", "rowkey":
			delete(row, field)
		}
	}
	row["PartitionKey"] = partition
	row["RowKey"] = name
	value := encode(row)
	table := covey.Table(b.Source)
	if _, err = table.Put(ctx, key, json.RawMessage(value), conditions...); !errors.Is(err, covey.ErrConflict) {
		return err
	}
	stored, err := table.Get(ctx, key)
	if err == nil && !bytes.Equal(stored.Value, value) { // otherwise an earlier attempt has stored it
		return fmt.Errorf("the row %.200s exists; to replace it, give the new one the ETag \"*\"", key)
	}
	return err
}

// documentKey returns the key of a document in a typed table.
func (h *host) documentKey(table, id, partition string) string {
	key := map[string]any{"id": id}
	if field, kind, _ := strings.Cut(h.partitions[table], ":"); kind == "number" && json.Valid([]byte(partition)) {
		key[field] = json.RawMessage(partition)
	} else if field != "" {
		key[field] = partition
	}
	return string(encode(key))
}

// ChoosesPartition reports whether a call's data decides on the binding's partition key.
func (b *Binding) ChoosesPartition() bool {
	return slices.ContainsFunc(Parts(b.Partition), func(p Part) bool { return p.Expression })
}

func (h *host) readDocuments(ctx context.Context, b *Binding, chosen bool) (data, error) {
	field, _, _ := strings.Cut(h.partitions[b.Source], ":")
	// An app may rely on the partition key to keep its tenants apart. Only a constant one can be looked for in any field.
	inPartition := func(item []byte) bool {
		switch document := objectOf(item); {
		case !chosen && b.Partition == "":
			return true
		case !chosen && field == "":
			return hasValue(document, b.Partition)
		default:
			return textOf(document[cmp.Or(field, "id")]) == b.Partition
		}
	}
	if b.Key == "" {
		return list(ctx, b.Source, "", 0, inPartition)
	} else if field != "" && b.Partition == "" {
		return data{}, fmt.Errorf("the table %s is partitioned by %s, so the binding needs a partitionKey", b.Source, field)
	}
	item, err := covey.Table(b.Source).Get(ctx, h.documentKey(b.Source, b.Key, b.Partition))
	if err != nil || !inPartition(item.Value) {
		return data{}, err
	}
	return data{JSON: new(string(item.Value))}, nil
}

// hasValue reports whether a value is the wanted one or, if it is an object, has that in a field at any depth.
func hasValue(value any, want string) bool {
	object, ok := value.(map[string]any)
	if !ok {
		return textOf(value) == want
	}
	for _, field := range object {
		if hasValue(field, want) {
			return true
		}
	}
	return false
}

func (h *host) writeDocument(ctx context.Context, b *Binding, item []byte) error {
	document := objectOf(item)
	if document == nil {
		return errors.New("a document must be a JSON object")
	}
	id := cmp.Or(textOf(document["id"]), newGUID())
	document["id"] = id
	field, _, _ := strings.Cut(h.partitions[b.Source], ":")
	if field != "" && document[field] == nil {
		return fmt.Errorf("the document %.100s lacks its partition key, %s", id, field)
	}
	_, err := covey.Table(b.Source).Put(ctx, h.documentKey(b.Source, id, textOf(document[field])), json.RawMessage(encode(document)))
	return err
}
