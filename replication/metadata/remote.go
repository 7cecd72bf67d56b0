package metadata

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// RemoteConfig holds the configs of tiered storage.
type RemoteConfig struct {
	IsEnabled, IsCopyDisabled, DeletesOnDisable, TakesOver bool
	// The special values that refer to other configs are resolved, so -1 always means no limit.
	LocalMs, LocalBytes, LagMs, LagBytes int64

	// Generation and Area are not configs. See Topic.RemoteGeneration and RemoteArea.
	Generation int64
	Area       string
}

// HasLag reports whether uploads wait. Reaching either limit ends the wait.
func (c *RemoteConfig) HasLag() bool { return c.LagMs != 0 && c.LagBytes != 0 }

// RemoteArea returns the prefix of a topic's objects. It is new whenever tiering is turned on.
func RemoteArea(clusterID string, t *Topic) string {
	return fmt.Sprintf("%s/%s-%d", cmp.Or(t.RemoteOwner, clusterID), t.ID, t.RemoteGeneration)
}

// EnablesRemote reports whether a value of remote.storage.enable means true.
func EnablesRemote(text string) bool { return strings.EqualFold(strings.TrimSpace(text), "true") }

func (c *TopicConfig) resolveRemote() {
	inherit := func(value *int64, special, from int64) {
		if *value == special {
			*value = from
		}
	}
	r := &c.Remote
	inherit(&r.LocalMs, -2, c.RetentionMs)
	inherit(&r.LocalBytes, -2, c.RetentionBytes)
	inherit(&r.LagMs, -1, r.LocalMs)
	inherit(&r.LagBytes, -1, r.LocalBytes)
}

// ErrNoRemoteStorage is Kafka's error for a broker without tiered storage.
var ErrNoRemoteStorage = rejectConfig("Tiered Storage functionality is disabled in the broker. " +
	"Topic cannot be configured with remote log storage.")

// CheckRemote validates an effective config by Kafka's rules for tiered topics.
func (c *TopicConfig) CheckRemote() error {
	r := &c.Remote
	if !r.IsEnabled {
		return nil
	}
	if c.CleanupCompact {
		return rejectConfig("Remote log storage only supports topics with cleanup.policy=delete or " +
			"cleanup.policy being an empty list.")
	}
	if err := r.checkLimits("bytes", c.RetentionBytes, r.LocalBytes, r.LagBytes); err != nil {
		return err
	}
	return r.checkLimits("ms", c.RetentionMs, r.LocalMs, r.LagMs)
}

func (c *RemoteConfig) checkLimits(unit string, total, local, lag int64) error {
	const invalid = "Invalid value %d for configuration %s: Value must not "
	totalName, localName := "retention."+unit, "local.retention."+unit
	switch {
	case total >= 0 && local == -1:
		return rejectConfig(invalid+"be -1 as %s value is set as %d.", local, localName, totalName, total)
	case total >= 0 && local > total:
		return rejectConfig(invalid+"be more than %s property value: %d", local, localName, totalName,
			total)
	case local >= 0 && lag > local:
		return rejectConfig(invalid+"exceed %s (effective value: %d)", lag, "remote.copy.lag."+unit,
			localName, local)
	case c.IsCopyDisabled && local != total:
		return rejectConfig("With %s=true, %s must be -2 or equal %s, because new records stay local.",
			ConfigRemoteCopyDisable, localName, totalName)
	}
	return nil
}

// switchRemote updates t, the changed form of old, if tiering has been turned on or off.
func (m *Image) switchRemote(old, t *Topic) error {
	was, c := old.Config.Remote.IsEnabled, t.Config.Remote
	switch {
	case was == c.IsEnabled:
		return nil
	case t.Internal:
		return rejectConfig("The internal topic %s cannot use remote storage.", t.Name)
	case was && !c.DeletesOnDisable:
		return rejectConfig("It is invalid to disable remote storage without deleting remote data. To "+
			"keep the data and stop the uploads, set %s=true instead. To delete it, also set %s=true.",
			ConfigRemoteCopyDisable, ConfigRemoteDelete)
	}
	m.retireArea(old)
	t.RemoteGeneration++
	t.RemoteOwner = ""
	return nil
}

func (m *Image) retireArea(t *Topic) {
	if t.Config.Remote.IsEnabled {
		m.retiredAreas = append(slices.Clip(m.retiredAreas), RemoteArea(m.clusterID, t))
	}
}

// RetiredAreas returns the areas that no topic uses any more, and that may still have objects.
func (m *Image) RetiredAreas() []string { return m.retiredAreas }

// ForgetArea records that a retired area is empty.
type ForgetArea struct {
	Area string `json:"area"`
}

func applyForgetArea(m *Image, c ForgetArea) (*Image, Result, error) {
	next := m.clone()
	next.retiredAreas = slices.DeleteFunc(slices.Clone(m.retiredAreas),
		func(area string) bool { return area == c.Area })
	return next, Result{}, nil
}
