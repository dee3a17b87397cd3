package dynamodb

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
)

// This file translates between the parts of DynamoDB's table definitions and Covey's.

const (
	minNewName      = 3
	maxLocalIndexes = 5
	maxIncluded     = 20
	perRequest      = "PAY_PER_REQUEST"
	provisioned     = "PROVISIONED"
)

type attributeDefinition struct{ AttributeName, AttributeType string }

type attributeDefinitions []attributeDefinition

func (in attributeDefinitions) validate(v *violations) {
	for i, d := range in {
		member := fmt.Sprintf("attributeDefinitions.%d.member.", i+1)
		v.length(member+"attributeName", d.AttributeName, len(d.AttributeName), 1, typed.MaxName)
		v.required(member+"attributeType", d.AttributeType != "")
		v.enum(member+"attributeType", d.AttributeType, "B", "N", "S")
	}
}

type keyElement struct{ AttributeName, KeyType string }

type keySchema []keyElement

// keyTypes returns the KeyType of each position in a key.
func keyTypes() []string { return []string{"HASH", "RANGE"} }

func (in keySchema) validate(v *violations, member string) {
	v.count(member, len(in), len(keyTypes()))
	for i, e := range in {
		v.enum(fmt.Sprintf("%s.%d.member.keyType", member, i+1), e.KeyType, keyTypes()...)
	}
}

// key gives each attribute the type that the request defines for it.
func (in keySchema) key(defined attributeDefinitions) (typed.Key, error) {
	var key typed.Key
	for position, e := range in {
		if want := keyTypes()[position]; e.KeyType != want {
			return nil, attribute.Errorf("Invalid KeySchema: The %s KeySchemaElement is not a %s key type", []string{"first", "second"}[position], want)
		}
		i := slices.IndexFunc(defined, func(d attributeDefinition) bool { return d.AttributeName == e.AttributeName })
		if i < 0 {
			return nil, invalid("Some index key attributes are not defined in AttributeDefinitions. Keys: [%.255s]", e.AttributeName)
		}
		if key.Has(e.AttributeName) {
			return nil, attribute.Errorf("Both the Hash Key and the Range Key element in the KeySchema have the same name")
		}
		key = append(key, typed.KeyAttribute{Name: e.AttributeName, Type: attribute.Type(defined[i].AttributeType)})
	}
	return key, nil
}

func schemaOf(key typed.Key) (schema keySchema) {
	for position, a := range key {
		schema = append(schema, keyElement{a.Name, keyTypes()[position]})
	}
	return schema
}

type indexProjection struct {
	ProjectionType   string
	NonKeyAttributes []string `json:",omitzero"`
}

// include returns the value of typed.Index.Include.
func (in indexProjection) include() ([]string, error) {
	switch {
	case in.ProjectionType == "":
		return nil, invalid("Unknown ProjectionType: null")
	case in.ProjectionType == "INCLUDE" && len(in.NonKeyAttributes) == 0:
		return nil, invalid("ProjectionType is INCLUDE, but NonKeyAttributes is not specified")
	case in.ProjectionType != "INCLUDE" && len(in.NonKeyAttributes) > 0:
		return nil, invalid("ProjectionType is %s, but NonKeyAttributes is specified", in.ProjectionType)
	case in.ProjectionType == "ALL":
		return nil, nil
	}
	return append([]string{}, in.NonKeyAttributes...), nil
}

func projectionOf(index typed.Index) indexProjection {
	switch {
	case index.Include == nil:
		return indexProjection{ProjectionType: "ALL"}
	case len(index.Include) == 0:
		return indexProjection{ProjectionType: "KEYS_ONLY"}
	}
	return indexProjection{"INCLUDE", index.Include}
}

type throughput struct{ ReadCapacityUnits, WriteCapacityUnits int64 }

// capacitySettings are accepted, and have no effect.
type capacitySettings struct {
	ProvisionedThroughput *throughput
	OnDemandThroughput    *struct{ MaxReadRequestUnits, MaxWriteRequestUnits int64 }
	WarmThroughput        *struct{ ReadUnitsPerSecond, WriteUnitsPerSecond int64 }
}

func (in capacitySettings) validate(v *violations) {
	if t := in.ProvisionedThroughput; t != nil {
		v.between("provisionedThroughput.readCapacityUnits", &t.ReadCapacityUnits, 1, math.MaxInt64)
		v.between("provisionedThroughput.writeCapacityUnits", &t.WriteCapacityUnits, 1, math.MaxInt64)
	}
}

type indexInput struct {
	IndexName  string
	KeySchema  keySchema
	Projection indexProjection
	capacitySettings
}

func (in indexInput) validate(v *violations, member string) {
	v.name(member+".indexName", in.IndexName, minNewName)
	in.KeySchema.validate(v, member+".keySchema")
	v.enum(member+".projection.projectionType", in.Projection.ProjectionType, "ALL", "INCLUDE", "KEYS_ONLY")
	if n := len(in.Projection.NonKeyAttributes); n > 0 {
		v.count(member+".projection.nonKeyAttributes", n, maxIncluded)
	}
}

// addTo adds the index to a definition.
func (in indexInput) addTo(d *typed.Definition, defined attributeDefinitions, local bool) error {
	key, err := in.KeySchema.key(defined)
	if err != nil {
		return err
	}
	include, err := in.Projection.include()
	switch {
	case err != nil:
		return err
	case d.Index(in.IndexName) != nil:
		return invalid("Duplicate index name: %s", in.IndexName)
	case !local:
	case len(d.Key) < 2:
		return invalid("Table KeySchema does not have a range key, which is required when specifying a LocalSecondaryIndex")
	case len(key) < 2:
		return invalid("Index KeySchema does not have a range key for index: %s", in.IndexName)
	case key[0] != d.Key[0]:
		return invalid("Index KeySchema does not have the same leading hash key as table KeySchema for index: %s. index hash key: %s, table hash key: %s",
			in.IndexName, key[0].Name, d.Key[0].Name)
	}
	d.Indexes = append(d.Indexes, typed.Index{Name: in.IndexName, Key: key, Local: local, Include: include})
	slices.SortFunc(d.Indexes, func(a, b typed.Index) int { return strings.Compare(a.Name, b.Name) })
	return nil
}

type streamSpecification struct {
	StreamEnabled  bool
	StreamViewType string `json:",omitzero"`
}

// tableSettings holds the members that CreateTable and UpdateTable share.
type tableSettings struct {
	TableName            string
	AttributeDefinitions attributeDefinitions
	StreamSpecification  *streamSpecification
	BillingMode          string
	TableClass           string
	capacitySettings
	// Only the defaults of these are accepted.
	DeletionProtectionEnabled bool
	SSESpecification          struct{ Enabled bool }
}

func (in tableSettings) validate(v *violations) {
	in.AttributeDefinitions.validate(v)
	v.enum("billingMode", in.BillingMode, provisioned, perRequest)
	v.enum("tableClass", in.TableClass, "STANDARD", "STANDARD_INFREQUENT_ACCESS")
	in.capacitySettings.validate(v)
	if stream := in.StreamSpecification; stream != nil {
		var viewTypes []string
		for _, images := range typed.AllImages() {
			viewTypes = append(viewTypes, images.ViewType())
		}
		v.enum("streamSpecification.streamViewType", stream.StreamViewType, viewTypes...)
		v.required("streamSpecification.streamViewType", !stream.StreamEnabled || stream.StreamViewType != "")
	}
}

// applyTo changes the settings that the request names.
func (in tableSettings) applyTo(source *clusterpb.Source, d *typed.Definition) error {
	t := in.ProvisionedThroughput
	switch {
	case in.DeletionProtectionEnabled:
		return attribute.Errorf("Covey does not support DeletionProtectionEnabled. No deploy deletes a table, and DeleteTable needs the deploy scope.")
	case in.SSESpecification.Enabled:
		return attribute.Errorf("Covey does not support SSESpecification. Encrypt the disks of its nodes instead.")
	case in.BillingMode == perRequest && t != nil:
		return invalid("Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST")
	case in.BillingMode == provisioned && t == nil:
		return invalid("ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED")
	case in.BillingMode == perRequest:
		source.Throughput = nil
	case t != nil:
		source.Throughput = &clusterpb.Throughput{ReadUnits: t.ReadCapacityUnits, WriteUnits: t.WriteCapacityUnits}
	}
	if stream := in.StreamSpecification; stream != nil {
		d.Images = ""
		for _, images := range typed.AllImages() {
			if stream.StreamEnabled && images.ViewType() == stream.StreamViewType {
				d.Images = images
			}
		}
	}
	return nil
}
