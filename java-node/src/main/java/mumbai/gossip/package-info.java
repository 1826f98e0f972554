/**
 * The Java node of the Mumbai Gossip Protocol, version 1.
 * {@link mumbai.gossip.MumbaiGossipProtocol} is its API. Classes and methods that are newer than
 * the package name the version that added them.
 *
 * <p>Only this package and {@code mumbai.gossip.config} are public. The other packages are internal and can change,
 * even though the class path does not hide them.
 *
 * @since 0.1.0
 */
// The package is not null-marked, because Kotlin enforces nullness annotations. Adding one to a released method would
// break Kotlin programs, so only new classes and methods are marked.
package mumbai.gossip;
