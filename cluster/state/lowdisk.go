package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// IsSystemWrite reports whether a command deletes something or keeps the cluster running. Such
// commands are accepted even while the disks are nearly full.
func IsSystemWrite(cmd *clusterpb.Command) bool {
	switch op := cmd.GetOp().(type) {
	case *clusterpb.Command_Delete, *clusterpb.Command_DeleteFunction, *clusterpb.Command_DeleteVersion,
		*clusterpb.Command_DeleteAlias, *clusterpb.Command_RevokeToken,
		*clusterpb.Command_BootstrapCluster, *clusterpb.Command_BootstrapEvents, *clusterpb.Command_RequireFeatures,
		*clusterpb.Command_PutMember, *clusterpb.Command_RemoveMember, *clusterpb.Command_SetRole,
		*clusterpb.Command_SetDraining, *clusterpb.Command_SetVoters, *clusterpb.Command_UseJoinToken,
		*clusterpb.Command_UpdateMember, *clusterpb.Command_SetEventsVoter, *clusterpb.Command_PauseConnection,
		*clusterpb.Command_PutAssignments, *clusterpb.Command_PutReservations, *clusterpb.Command_PutBudgetStatus,
		*clusterpb.Command_TouchTokens, *clusterpb.Command_RecordUsage,
		*clusterpb.Command_UseBlobStore, *clusterpb.Command_RecordCollection,
		*clusterpb.Command_PutAuthority, *clusterpb.Command_UseGossipKey,
		*clusterpb.Command_UseSealingKey, *clusterpb.Command_Reseal, *clusterpb.Command_RetireSealingKeys:
		return true
	case *clusterpb.Command_PutLimits: // the last step of deleting an app
		return op.PutLimits.GetLimits() == nil
	case *clusterpb.Command_PutSharedLayer: // its removal
		return op.PutSharedLayer.GetDigest() == ""
	case *clusterpb.Command_PutAdvisories: // the end of a rescan
		return len(op.PutAdvisories.GetCurrent()) == 0
	case *clusterpb.Command_Put:
		t, _ := unwrap(op.Put.GetResource())
		return t != nil && t.isMaintained() && cmd.GetActor() == nil
	}
	return false
}

// FreesSpace reports whether a command shortens a source's retention or drops an index. The leader accepts
// it on full disks, because it is their remedy. A release counts if it has such a change.
func (v *View) FreesSpace(cmd *clusterpb.Command) bool {
	shrinks := func(put *clusterpb.Put) bool {
		s := put.GetResource().GetSource()
		old := v.Source(SourceKeyOf(s))
		return s.GetRetentionMs() < old.GetRetentionMs() || len(s.GetIndexes()) < len(old.GetIndexes())
	}
	return shrinks(cmd.GetPut()) || slices.ContainsFunc(cmd.GetCommitRelease().GetPuts(), shrinks)
}
