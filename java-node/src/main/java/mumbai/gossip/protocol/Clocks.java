package mumbai.gossip.protocol;

/** The current time inside the protocol code: a {@link Now} with checked types. */
record Clocks(Wall wall, Mono mono) {
    static Clocks of(Now now) {
        return new Clocks(new Wall(now.wall()), new Mono(now.mono()));
    }
}
