"""Keeps the targets of one query in step with the catalog, on the node's loop."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from gossip import _internal
from gossip.catalog.routing.sample import SAMPLE_SIZE, Sample
from gossip.catalog.routing.target_builder import TargetBuilder, with_tag
from gossip.catalog.routing.targets import Query, Targets
from gossip.catalog.sliced_work import SlicedWork
from gossip.catalog.table import Catalog, of_service
from gossip.catalog.tracker import INSTANCES_AT_ONCE, INSTANCES_SHARE, CatalogTracker


class TrackedTargets:
    """A request applies a small change at once. A task applies a large one in slices, and requests
    get *provisional* targets meanwhile: those from before that change, or else a sample.

    Args:
        on_update: called after each update, with whether a request has got provisional targets.
    """

    def __init__(
        self,
        tracker: CatalogTracker,
        catalog: Catalog,
        query: Query,
        on_update: Callable[[TrackedTargets, bool], None],
    ) -> None:
        self.query = query
        self.topic = of_service(query.name)
        self._tracker = tracker
        self._catalog = catalog
        self._on_update = on_update
        self._builder = TargetBuilder(query.tag)
        self._index = -1  # of the topic, when the last update began
        self._work: SlicedWork | None = None
        self._sample: Sample | None = None
        self._was_provisional = False
        self._published = -1  # the index of the records that the targets include
        self.own_change = -1  # like that of the tracker, but for this service

    @property
    def targets(self) -> Targets:
        return self._builder.targets

    def is_worth_updating(self) -> bool:
        """Each update passes over the whole service, which may have a tag for each shard. The few
        targets of such a tag can be built when a request needs them."""
        is_updating = self._work is not None and not self._work.is_done
        return is_updating or self.query.tag is None or self._builder.size() > SAMPLE_SIZE

    def update_soon(self) -> None:
        """Call this at each change, so that provisional targets are never old."""
        if work := self._pending_work():
            work.start()

    def update_if_little(self) -> bool:
        """Returns whether the targets are now those of the catalog."""
        if (work := self._pending_work()) is None:
            return True
        while self._builder.size_of_update <= INSTANCES_AT_ONCE:
            if not work.step():
                return True
        work.start()
        return False

    def update(self) -> None:
        if work := self._pending_work():
            work.finish()

    def provisional(self, key: bytes | None, *, does_share: bool) -> Targets | None:
        """Returns None rather than targets that would refuse the request, or that lack a change by
        this program."""
        if does_share and (work := self._pending_work()):
            work.advance(INSTANCES_SHARE)
            work.start()
        if self._published < self.own_change and (self.targets.usable.targets or self._sample):
            return None
        if self.targets.usable.targets or self.update_if_little():
            found = self.targets if self.targets.usable.targets else None
        else:
            if self._sample is None:
                instances = with_tag(self._catalog.instances(self.topic), self.query.tag)
                self._sample = Sample(instances, self._builder.suspects)
            found = self._sample.targets_for(key)
        self._was_provisional |= found is not None
        return found

    def _is_outdated(self) -> bool:
        has_changed = self._index != self._catalog.index_of(self.topic)
        return has_changed or self._builder.suspects != self._tracker.suspects

    def _pending_work(self) -> SlicedWork | None:
        if self._work is None or self._work.is_done:
            is_due = self._is_outdated()
            self._work = SlicedWork(self._steps(), self._tracker.tasks) if is_due else None
        if self._work is not None:
            _internal.require_no_signal_handler(self._tracker.node)
        return self._work

    def _steps(self) -> Iterator[None]:
        catalog = self._catalog
        while self._is_outdated():
            while catalog.has_unbuilt(more_than=INSTANCES_AT_ONCE) and catalog.build_one():
                yield
            self._index, published = catalog.index_of(self.topic), self._tracker.published
            instances, suspects = catalog.instances(self.topic), frozenset(self._tracker.suspects)
            yield
            yield from self._builder.update(instances, suspects, catalog.with_master)
            was_provisional, self._was_provisional = self._was_provisional, False
            self._sample, self._published = None, published
            self._on_update(self, was_provisional)
