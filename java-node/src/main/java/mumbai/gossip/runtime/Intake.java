package mumbai.gossip.runtime;

import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Now;
import mumbai.gossip.protocol.Outcome;
import mumbai.gossip.runtime.Inbox.Priority;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.RefusedException;

/** Examines datagrams and passes them to the machine, within the budget for non-members. Needs the machine's lock. */
final class Intake implements Inbox.Triage {
    private final NonMemberBudget nonMembers = new NonMemberBudget(System.nanoTime());
    private final Machine machine;
    /** Null unless the node encrypts. */
    private final Keyring keyring;

    private final RejectionLog rejections;

    Intake(Machine machine, Keyring keyring, RejectionLog rejections) {
        this.machine = machine;
        this.keyring = keyring;
        this.rejections = rejections;
    }

    void receive(Datagram datagram, Now now) {
        String source = datagram.source();
        boolean nonMember = !isMember(source);
        long begin = System.nanoTime();
        if (nonMember && !nonMembers.isLeft(begin)) {
            machine.dropUnread();
            return;
        }

        Outcome outcome = machine.receive(now, source, datagram.payload());
        nonMembers.spend(nonMember ? System.nanoTime() - begin : 0);

        if (outcome.rejected() != null) {
            rejections.warn(outcome.rejected(), datagram.payload(), source, machine.isAlive(source));
        }
    }

    @Override
    public boolean isMember(String source) {
        return machine.isMember(source);
    }

    @Override
    public Priority priority(Datagram datagram) {
        boolean nonMember = !isMember(datagram.source());
        long begin = System.nanoTime();
        // Once non-members have used up their time, their datagrams are passed on to be dropped unread.
        if (nonMember && !nonMembers.isLeft(begin)) {
            return Priority.URGENT;
        }

        try {
            byte[] payload = datagram.payload();
            // This window accepts any time, because the machine checks the sender's clock later.
            byte[] frame = keyring == null
                    ? payload
                    : keyring.open(payload, /* wall= */ 0, /* window= */ Long.MAX_VALUE)
                            .frame();
            return Priority.of(frame, machine.verifiedRun(datagram.source()), machine.isLoaded());
        } catch (RefusedException _) {
            return Priority.DEFERRED;
        } finally {
            nonMembers.spend(nonMember ? System.nanoTime() - begin : 0);
        }
    }
}
