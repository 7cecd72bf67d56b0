// Package profile stores the addresses of clusters under names, and implements chronos profile.
//
// All profiles are in one YAML file in the user's configuration directory. Package remote reads it
// when neither a flag nor CHRONOS_BOOTSTRAP gives an address.
package profile
