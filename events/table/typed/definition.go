package typed

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/table/attribute"
)

// DynamoDB's limits on a definition.
const (
	// MaxIndexes counts global and local indexes together.
	MaxIndexes = 25
	// MaxName is the length in bytes of an index's name, or of an attribute's in a definition.
	MaxName = 255
)

// Images says which versions of an item its events have.
type Images string

// The values of [Images]. They are DynamoDB's four stream view types.
const (
	BothImages Images = "both"
	NewImage   Images = "new"
	OldImage   Images = "old"
	KeysOnly   Images = "keys"
)

// ViewType returns DynamoDB's name for the value, or "" for any other.
func (i Images) ViewType() string {
	return map[Images]string{BothImages: "NEW_AND_OLD_IMAGES", NewImage: "NEW_IMAGE", OldImage: "OLD_IMAGE", KeysOnly: "KEYS_ONLY"}[i]
}

// AllImages returns the values of [Images].
func AllImages() []Images { return []Images{BothImages, NewImage, OldImage, KeysOnly} }

// Definition is the parsed form of a typed table's settings.
type Definition struct {
	Key Key
	// Indexes is sorted by name.
	Indexes []Index
	// Expires names the attribute that holds an item's expiry date, in seconds since 1970, or is empty.
	Expires string
	// Images is empty unless it was set, which means BothImages.
	Images Images
}

// Key is a partition key and an optional sort key, in that order.
type Key []KeyAttribute

// KeyAttribute is one part of a key. Its type is that of strings, numbers or binary values.
type KeyAttribute struct {
	Name string
	Type attribute.Type
}

// Index is a secondary index.
type Index struct {
	Name string
	Key  Key
	// Local means that it has the table's partition key, and can also return attributes that it does not include.
	Local bool
	// Include lists the attributes that it returns besides the keys. If it is nil, it returns all.
	Include []string
}

// String describes the index without its name, as in "[phase, placed:number] with only [total]".
func (i Index) String() string {
	text := "[" + strings.Join(i.Key.Strings(), ", ") + "]"
	if i.Local {
		text = "local " + text
	}
	switch {
	case i.Include == nil:
		return text
	case len(i.Include) == 0:
		return text + " with only keys"
	}
	return text + " with only [" + strings.Join(i.Include, ", ") + "]"
}

// indexSetting is how covey.yaml and the API write an index.
type indexSetting struct {
	Key     []string `json:"key"`
	Local   bool     `json:"local,omitzero"`
	Include []string `json:"include,omitzero"`
}

// Is reports whether a source is a typed table. It accepts nil.
func Is(s *clusterpb.Source) bool { return len(s.GetKey()) > 0 }

// DefinitionOf parses and checks the settings of a typed table.
func DefinitionOf(s *clusterpb.Source) (Definition, error) {
	key, err := ParseKey(s.GetKey())
	if err != nil {
		return Definition{}, fmt.Errorf("key: %w", err)
	}
	indexes, err := ParseIndexes(s.GetIndexes())
	if err != nil {
		return Definition{}, fmt.Errorf("indexes: %w", err)
	}
	d := Definition{Key: key, Indexes: indexes, Expires: s.GetExpires(), Images: Images(s.GetImages())}
	return d, d.check()
}

// CopyTo writes the definition to a source's settings. Equal definitions give equal settings.
func (d Definition) CopyTo(s *clusterpb.Source) {
	s.Key = d.Key.Strings()
	s.Expires = d.Expires
	s.Images = string(d.Images)
	s.Indexes = ""
	if len(d.Indexes) == 0 {
		return
	}
	settings := map[string]indexSetting{}
	for _, index := range d.Indexes {
		settings[index.Name] = indexSetting{Key: index.Key.Strings(), Local: index.Local, Include: index.Include}
	}
	text, _ := json.Marshal(settings, json.Deterministic(true)) // the names were decoded as UTF-8
	s.Indexes = string(text)
}

// Index returns the index with the given name, or nil.
func (d Definition) Index(name string) *Index {
	for i := range d.Indexes {
		if d.Indexes[i].Name == name {
			return &d.Indexes[i]
		}
	}
	return nil
}

// KeyAttributes returns the attributes of all keys, each once, beginning with the table's.
func (d Definition) KeyAttributes() []KeyAttribute {
	all := slices.Clone(d.Key)
	for _, index := range d.Indexes {
		for _, a := range index.Key {
			if !slices.Contains(all, a) {
				all = append(all, a)
			}
		}
	}
	return all
}

func (d Definition) check() error {
	types := map[string]attribute.Type{}
	for _, a := range d.KeyAttributes() {
		if other, seen := types[a.Name]; seen {
			return fmt.Errorf("attribute %s is a %s in one key and a %s in another", a.Name, typeNames()[other], typeNames()[a.Type])
		}
		types[a.Name] = a.Type
	}
	for _, index := range d.Indexes {
		sorted := len(d.Key) == 2 && len(index.Key) == 2
		if index.Local && (!sorted || index.Key[0] != d.Key[0]) {
			return fmt.Errorf("index %s is local, so it needs the table's partition key, and both need a sort key", index.Name)
		}
	}
	return nil
}

func typeNames() map[attribute.Type]string {
	return map[attribute.Type]string{attribute.TypeString: "string", attribute.TypeNumber: "number", attribute.TypeBinary: "binary"}
}

// ParseKey parses one or two attributes, each written as NAME or NAME:TYPE. The type is string,
// number or binary, and string by default. A name that contains a colon needs its type.
func ParseKey(texts []string) (Key, error) {
	if len(texts) < 1 || len(texts) > 2 {
		return nil, fmt.Errorf("it has %d attributes; want a partition key and an optional sort key, such as [buyer, placed:number]", len(texts))
	}
	var key Key
	for _, text := range texts {
		a, err := parseKeyAttribute(text)
		if err != nil {
			return nil, err
		}
		if key.Has(a.Name) {
			return nil, fmt.Errorf("it has the attribute %s twice", a.Name)
		}
		key = append(key, a)
	}
	return key, nil
}

func parseKeyAttribute(text string) (KeyAttribute, error) {
	name := text
	typeName := "string"
	if colon := strings.LastIndexByte(text, ':'); colon >= 0 {
		name = text[:colon]
		typeName = text[colon+1:]
	}
	if name == "" || len(name) > MaxName {
		return KeyAttribute{}, fmt.Errorf("an attribute's name must have 1 to %d bytes", MaxName)
	}
	for t, known := range typeNames() {
		if typeName == known {
			return KeyAttribute{Name: name, Type: t}, nil
		}
	}
	return KeyAttribute{}, fmt.Errorf("%.300q has an unknown type; write NAME, NAME:number or NAME:binary", text)
}

// Strings is the inverse of [ParseKey].
func (k Key) Strings() []string {
	var texts []string
	for _, a := range k {
		if a.Type == attribute.TypeString && !strings.Contains(a.Name, ":") {
			texts = append(texts, a.Name)
		} else {
			texts = append(texts, a.Name+":"+typeNames()[a.Type])
		}
	}
	return texts
}

// Has reports whether an attribute is part of the key.
func (k Key) Has(name string) bool {
	return slices.ContainsFunc(k, func(a KeyAttribute) bool { return a.Name == name })
}

// Of returns those attributes of an item that are part of the key.
func (k Key) Of(item attribute.Item) attribute.Item {
	key := attribute.Item{}
	for _, a := range k {
		if v := item[a.Name]; v != nil {
			key[a.Name] = v
		}
	}
	return key
}

var indexName = regexp.MustCompile(`^[\w.-]+$`)

// ParseIndexes parses a JSON object such as {"byPhase": {"key": ["phase"]}}, or the empty string.
func ParseIndexes(text string) ([]Index, error) {
	var settings map[string]indexSetting
	if err := json.Unmarshal([]byte(cmp.Or(text, "{}")), &settings, json.RejectUnknownMembers(true)); err != nil {
		where := ""
		if e, ok := errors.AsType[*json.SemanticError](err); ok && e.JSONPointer != "" {
			where = fmt.Sprintf("%.300s is wrong; ", e.JSONPointer[1:])
		}
		return nil, errors.New(where + `want an object such as {"byPhase": {"key": ["phase", "placed:number"]}}, in which an index may also have "local": true and "include": [ATTRIBUTE, …]`)
	}
	if len(settings) > MaxIndexes {
		return nil, fmt.Errorf("there are %d; the limit is %d", len(settings), MaxIndexes)
	}
	var indexes []Index
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if !indexName.MatchString(name) || len(name) > MaxName {
			return nil, fmt.Errorf("name %.300q: want 1 to %d letters, digits, '-', '_' or '.'", name, MaxName)
		}
		s := settings[name]
		key, err := ParseKey(s.Key)
		if err != nil {
			return nil, fmt.Errorf("key of %s: %w", name, err)
		}
		indexes = append(indexes, Index{Name: name, Key: key, Local: s.Local, Include: s.Include})
	}
	return indexes, nil
}
