package timer

import (
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// ActionCancel has moved.
const ActionCancel = staging.ActionCancel

// ActionDeliver has moved.
const ActionDeliver = staging.ActionDeliver

// ActionDrop has moved.
const ActionDrop = staging.ActionDrop

// EntryDoomed has moved.
const EntryDoomed = entry.Doomed

// EntryDueNow has moved.
const EntryDueNow = entry.DueNow

// EntryLanded has moved.
const EntryLanded = entry.Landed

// EntryMoved has moved.
const EntryMoved = entry.Moved

// EntryNamed has moved.
const EntryNamed = entry.Named

// EntryRecurs has moved.
const EntryRecurs = entry.Recurs

// EntryTerms has moved.
const EntryTerms = entry.HasTerms

// FateDelivered has moved.
const FateDelivered = staging.FateDelivered

// FlagControl has moved.
const FlagControl = staging.FlagControl

// FlagDueNow has moved.
const FlagDueNow = staging.FlagDueNow

// FlagQuotedIDs has moved.
const FlagQuotedIDs = staging.FlagQuotedIDs

// NearMaxDefault has moved.
const NearMaxDefault = WindowMaxDefault

// VerbCancel has moved.
const VerbCancel = staging.VerbCancel

// VerbCancelledElsewhere has moved.
const VerbCancelledElsewhere = staging.VerbCancelledElsewhere

// VerbEnd has moved.
const VerbEnd = staging.VerbEnd

// VerbExpire has moved.
const VerbExpire = staging.VerbExpire

// VerbMove has moved.
const VerbMove = staging.VerbMove

// VerbNext has moved.
const VerbNext = staging.VerbNext

// VerbPause has moved.
const VerbPause = staging.VerbPause

// VerbReplacedElsewhere has moved.
const VerbReplacedElsewhere = staging.VerbReplacedElsewhere

// VerbResume has moved.
const VerbResume = staging.VerbResume

// Action has moved.
type Action = staging.Action

// Annex has moved.
type Annex = index.Annex

// AnnexChange has moved.
type AnnexChange = index.AnnexChange

// AnnexPair has moved.
type AnnexPair = index.AnnexPair

// Applied has moved.
type Applied = index.Applied

// Change has moved.
type Change = index.Change

// Command has moved.
type Command = staging.Command

// Commit has moved.
type Commit = staging.Commit

// Decision has moved.
type Decision = staging.Decision

// DecisionFlags has moved.
type DecisionFlags = staging.DecisionFlags

// Delivered has moved.
type Delivered = staging.Delivered

// Elsewhere has moved.
type Elsewhere = staging.Elsewhere

// Entry has moved.
type Entry = entry.Entry

// EntryFlags has moved.
type EntryFlags = entry.Flags

// Fate has moved.
type Fate = staging.Fate

// Index has moved.
type Index = index.Index

// IndexSnapshot has moved.
type IndexSnapshot = index.Snapshot

// Key has moved.
type Key = entry.Key

// Lateness has moved.
type Lateness = staging.Lateness

// Name has moved.
type Name = index.Name

// Occurrence has moved.
type Occurrence = entry.Occurrence

// PartitionNumber has moved.
type PartitionNumber = index.PartitionNumber

// PebbleIndex has moved.
type PebbleIndex = index.Pebble

// Place has moved.
type Place = index.Place

// Position has moved.
type Position = entry.Position

// Recurrence has moved.
type Recurrence = staging.Recurrence

// SettledRange has moved.
type SettledRange = staging.SettledRange

// Shift has moved.
type Shift = index.Relocation

// StageInfo has moved.
type StageInfo = staging.Info

// StagePlan has moved.
type StagePlan = staging.Plan

// StagedRecord has moved.
type StagedRecord = staging.Record

// Standing has moved.
type Standing = staging.RecordState

// Standings has moved.
type Standings = staging.States

// Steering has moved.
type Steering = CommandFuture

// Tell has moved.
type Tell = staging.Tell

// Terms has moved.
type Terms = staging.Terms

// Verb has moved.
type Verb = staging.Verb

// BuildCommands has moved.
var BuildCommands = staging.BuildCommands

// EachDelivered has moved.
var EachDelivered = staging.EachDelivered

// EachMessageID has moved.
var EachMessageID = staging.EachMessageID

// EachName has moved.
var EachName = staging.EachName

// ErrBadCommand has moved.
var ErrBadCommand = staging.ErrBadCommand

// ErrBadDecision has moved.
var ErrBadDecision = staging.ErrBadDecision

// ErrBadDelivery has moved.
var ErrBadDelivery = entry.ErrBadPosition

// ErrBadSettlement has moved.
var ErrBadSettlement = staging.ErrBadSettlement

// ErrIndex has moved.
var ErrIndex = index.ErrFailed

// HashID has moved.
var HashID = staging.HashID

// HashName has moved.
var HashName = staging.HashName

// HeldEarlier has moved.
var HeldEarlier = staging.EarlierInTxn

// InspectCommands has moved.
var InspectCommands = staging.ReadCommands

// InspectIndex has moved.
var InspectIndex = index.Inspect

// InspectSettlement has moved.
var InspectSettlement = staging.InspectSettlement

// InspectStaged has moved.
var InspectStaged = staging.InspectRecords

// InspectStandings has moved.
var InspectStandings = staging.InspectStates

// OpenIndex has moved.
var OpenIndex = index.Open

// ParsePosition has moved.
var ParsePosition = entry.ParsePosition

// PendingKey has moved.
var PendingKey = entry.FirstKeyAt

// Plain has moved.
var Plain = staging.Plain

// PutOffCommands has moved.
var PutOffCommands = staging.PutOffCommands

// Release has moved.
var Release = staging.Release

// Stage has moved.
var Stage = staging.Stage

// StageFrom has moved.
var StageFrom = staging.StageFrom

// TellsOf has moved.
var TellsOf = staging.TellsOf
