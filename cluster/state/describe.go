package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// description says how a kind of command appears in the audit log. In app and object, ${PATH}
// stands for a field of the command. Only the fields named here reach the log, so never name
// one that can hold a secret.
type description struct {
	action, app, object string
	// details lists further fields as PATH or PATH=LABEL. Each appears if it is set, by default with the end
	// of its path as the label. A map shows only its keys.
	details string
}

// bookkeeping marks the commands that the cluster issues in its normal operation.
var bookkeeping = description{}

// descriptions has an entry for each field of Command.op. A test enforces that.
var descriptions = map[protoreflect.Name]description{
	"bootstrap_cluster": {"create", "", "cluster/${cluster_id}", ""},
	"require_features":  {"upgrade", "", "cluster", ""},
	"put_member":        {"join", "", "node/${member.id}", "member.name member.peer_address=address"},
	"use_join_token":    {"join", "", "node/${node}", ""},
	"remove_member":     {"delete", "", "node/${id}", ""},
	"set_draining":      {"drain", "", "node/${id}", ""},
	"update_member":     {"update", "", "node/${id}", "set_labels=labels remove_labels=removed-labels never_vote"},
	"set_voters":        {"put", "", "voters", "voters"},
	"pause_connection":  {"pause", "${app}", "connection/${name}", ""},
	"put_token":         {"create", "${token.app}", "token/${token.id}", "token.kind token.ephemeral token.scopes token.uses token.description"},
	"revoke_token":      {"delete", "", "token/${id}", ""},
	"put_network_rules": {"put", "", "network", "default ceiling private"},
	"record_collection": bookkeeping,
	"use_blob_store":    {"put", "", "blob-store", "url"},
	"put_shared_layer":  {"put", "", "shared-layer", "digest"},
	"put_advisories":    {"put", "", "advisories", "current.ecosystem current.records"},
	"put_limits":        {"put", "${app}", "app/${app}", "limits"},
	"put_authority":     {"put", "", "ca", ""},
	"use_gossip_key":    bookkeeping,
	"use_sealing_key":   {"put", "", "sealing-key", ""},
	"deploy": {
		"deploy", "${app}", "function/${name}",
		"config.runtime config.artifacts.digest config.artifacts.image.reference=image keep_live config.env_names=env " +
			"config.secrets config.secret_files config.network config.permissions.rules=permissions",
	},
	"commit_release": {
		"release", "${release.app}", "app/${release.app}",
		"release.commit release.restores versions.function=functions puts.resource.trigger.name=triggers " +
			"deletes.resource.trigger.name=deleted-triggers deletes.resource.source.name=deleted-sources",
	},
	"delete_function": {"delete", "${app}", "function/${name}", "with_triggers"},
	"delete_version":  {"delete", "${version.app}", "function/${version.function}:${version.version}", ""},
	"put_alias":       {"put", "${app}", "function/${function}:${alias.name}", "rollback alias.other=second-version alias.other_weight=weight"},
	"delete_alias":    {"delete", "${app}", "function/${function}:${name}", ""},
	// The tables of resources describe these two, unless the resource is missing.
	"put":    {action: "put"},
	"delete": {action: "delete"},

	"set_events_voter":    bookkeeping,
	"set_role":            bookkeeping,
	"bootstrap_events":    bookkeeping,
	"put_assignments":     bookkeeping,
	"put_reservations":    bookkeeping,
	"reseal":              bookkeeping,
	"retire_sealing_keys": bookkeeping,
	"put_budget_status":   bookkeeping,
	"touch_tokens":        bookkeeping,
	"record_usage":        bookkeeping,
	"record_audit":        bookkeeping,
}

// describe returns the audit record of a command, or nil if it needs none.
func describe(before *View, cmd *clusterpb.Command, res *clusterpb.Result) *clusterpb.AuditRecord {
	m := cmd.ProtoReflect()
	kind := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	how, ok := descriptions[kind.Name()]
	if !ok {
		how.action = string(kind.Name())
	}
	op := m.Get(kind).Message()
	field := func(path string) string { return strings.Join(fieldValues(op, path), ",") }
	how.app = expand(how.app, field)
	how.object = expand(how.object, field)
	if t, r := unwrap(cmp.Or(cmd.GetPut().GetResource(), cmd.GetDelete().GetResource())); t != nil {
		how = t.describe(before, r, cmd.GetDelete() != nil)
	}
	if how == bookkeeping {
		return nil
	}
	r := &clusterpb.AuditRecord{
		Actor:  cmp.Or(cmd.GetActor(), &clusterpb.Actor{Id: systemActor}),
		Action: how.action, App: how.app, Object: how.object, Outcome: AuditOK, Node: cmd.GetNode(),
	}
	var details []string
	if res.GetVersion() != 0 {
		details = append(details, fmt.Sprint("version=", res.GetVersion()))
	}
	for detail := range strings.FieldsSeq(how.details) {
		path, label, _ := strings.Cut(detail, "=")
		if value := field(path); value != "" {
			details = append(details, cmp.Or(label, labelOf(path))+"="+value)
		}
	}
	r.Detail = strings.Join(details, " ")
	if refusal := res.GetRefusal(); refusal != nil {
		// The refusal's message is unsuitable, because it can quote any input.
		r.Outcome = AuditRefused
		code := strings.TrimPrefix(refusal.GetCode().String(), "REFUSAL_CODE_")
		r.Reason = strings.ReplaceAll(strings.ToLower(code), "_", " ")
	}
	if !refine(before, cmd, r) {
		return nil
	}
	return r
}

// labelOf spells the last field of a path like a flag.
func labelOf(path string) string {
	return strings.ReplaceAll(path[strings.LastIndex(path, ".")+1:], "_", "-")
}

// expand replaces each ${PATH} in template.
func expand(template string, field func(path string) string) string {
	text, rest, found := strings.Cut(template, "${")
	if !found {
		return text
	}
	path, rest, _ := strings.Cut(rest, "}")
	return text + field(path) + expand(rest, field)
}

// refine adds what only the earlier state knows, and reports whether to keep the record.
func refine(before *View, cmd *clusterpb.Command, r *clusterpb.AuditRecord) bool {
	node := cmp.Or(cmd.GetRemoveMember().GetId(), cmd.GetSetDraining().GetId())
	if m := before.Member(NodeID(node)); m != nil {
		r.Detail = "name=" + m.Name
	}
	switch op := cmd.GetOp().(type) {
	case *clusterpb.Command_PutMember: // a member describes itself again at each start
		if op.PutMember.GetMember().GetEphemeral() {
			r.Action = auditArrive
		}
		return before.Member(NodeID(op.PutMember.GetMember().GetId())) == nil
	case *clusterpb.Command_RemoveMember:
		m := before.Member(NodeID(node))
		if m != nil && m.Ephemeral() && !m.Leaving {
			r.Action = AuditDepart
		}
		// The leader and a departing node may both propose it.
		gone := m == nil && !before.Removed(NodeID(node))
		byNode := cmd.GetActor() == nil && cmd.GetNode() != ""
		return !gone || !byNode
	case *clusterpb.Command_UseJoinToken: // PutMember follows
		return r.GetOutcome() != AuditOK
	case *clusterpb.Command_PutAdvisories: // otherwise it ends a rescan
		return len(op.PutAdvisories.GetCurrent()) > 0
	case *clusterpb.Command_PutAuthority:
		r.Detail = fmt.Sprint("finish=", len(op.PutAuthority.GetChain()) == 1)
	case *clusterpb.Command_SetDraining:
		if !op.SetDraining.GetDraining() {
			r.Action = "undrain"
		} else if op.SetDraining.GetLeaving() {
			r.Detail += " leaving=true"
		}
	case *clusterpb.Command_PauseConnection:
		if !op.PauseConnection.GetPaused() {
			r.Action = "resume"
		}
	case *clusterpb.Command_RevokeToken:
		if token := before.Token(TokenID(op.RevokeToken.GetId())); token != nil {
			r.App = string(token.App)
			r.Detail = "description=" + token.Description
		} else {
			r.Object = "token" // the caller may have sent a secret instead of an id
		}
	}
	return true
}

// fieldValues formats the values at a dotted path. It returns none if the field is not set.
func fieldValues(m protoreflect.Message, path string) (values []string) {
	name, rest, _ := strings.Cut(path, ".")
	fd := m.Descriptor().Fields().ByName(protoreflect.Name(name))
	switch {
	case fd == nil || !m.Has(fd):
	case fd.IsMap():
		m.Get(fd).Map().Range(func(key protoreflect.MapKey, _ protoreflect.Value) bool {
			values = append(values, key.String())
			return true
		})
		slices.Sort(values)
	case fd.IsList():
		for i, list := 0, m.Get(fd).List(); i < list.Len(); i++ {
			values = append(values, formatValue(fd, list.Get(i), rest)...)
		}
	default:
		values = formatValue(fd, m.Get(fd), rest)
	}
	return values
}

func formatValue(fd protoreflect.FieldDescriptor, v protoreflect.Value, rest string) []string {
	switch {
	case fd.Message() != nil && rest != "":
		return fieldValues(v.Message(), rest)
	case fd.Message() != nil:
		var parts []string
		for i, fields := 0, fd.Message().Fields(); i < fields.Len(); i++ {
			name := string(fields.Get(i).Name())
			if values := fieldValues(v.Message(), name); len(values) > 0 {
				parts = append(parts, labelOf(name)+"="+strings.Join(values, ","))
			}
		}
		return []string{"(" + strings.Join(parts, " ") + ")"}
	case fd.Enum() != nil:
		if value := fd.Enum().Values().ByNumber(v.Enum()); value != nil {
			prefix := strings.TrimSuffix(string(fd.Enum().Values().Get(0).Name()), "UNSPECIFIED")
			return []string{strings.ToLower(strings.TrimPrefix(string(value.Name()), prefix))}
		}
	case fd.Name() == "digest":
		return []string{fmt.Sprintf("%.12s", strings.TrimPrefix(v.String(), "sha256:"))}
	}
	return []string{v.String()}
}
