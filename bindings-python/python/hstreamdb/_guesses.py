"""Warns when a reader has chosen a class that the record does not confirm.

The checks compare a record with its decoded value. They work for every library, and run no code of the application.
"""

import logging
from collections.abc import Mapping
from typing import Any, Callable, Dict, Iterable, List, Optional, Set, Tuple

from ._conversions import SEQUENCES, is_root_model
from ._shapes import Choice, Convert, Either, Entries, Items, Model, Recursion, Row, Scalar, Shape, unwrapped, within
from ._unions import ESCAPED_TYPE, TYPE, Members, field_names, may_take_name, misfit, without
from ._validation import ValidationError, validator

#: Takes a stored part and its decoded value, which is `None` if it cannot be found.
Check = Callable[[Any, Any], None]

_USE_A_UNION = (
    "if the stream has several event types, give its writers and readers their union as the codec, as in codec=A | B"
)
_USE_A_LITERAL = "give each member of the union a Literal field with its own value"
_RENAME_THE_FIELD = 'if a union has stored it as the name of the class, give the field "type" another name or an alias'


class Guesses:
    """Watches the records of one codec. It logs once for each union and for each class."""

    def __init__(self, shape: Shape) -> None:
        shape = unwrapped(shape)
        members = map(unwrapped, shape.members if isinstance(shape, Either) else [shape])
        #: The classes that a whole record can have.
        self._models = {each.cls: each for each in members if isinstance(each, Model)}
        self._with_type = {cls for cls, model in self._models.items() if TYPE in _known_names(model)}
        self._taking_names = {cls for cls, model in self._models.items() if may_take_name(model)}
        self._forbidding = shape if isinstance(shape, Model) and shape.extra == "forbid" else None
        #: The unions that may guess, and have not warned yet.
        self.unions: Set[Shape] = {each for each in within(shape) if isinstance(each, Either) and _may_guess(each)}
        self._logged: Set[Any] = set()
        self._checks: Dict[Shape, Check] = {}
        self._leading = _leading_to(self.unions, shape)
        self._check = self._compile(shape)

    def watching(self, decode: Convert) -> Convert:
        """Extends the decoder of a record's fields."""

        def decode_watched(fields: Dict[str, Any]) -> Any:
            if self.unions or TYPE in fields or ESCAPED_TYPE in fields:
                return self.read(fields, decode)
            return decode(fields)

        return decode_watched

    def read(self, fields: Dict[str, Any], decode: Convert) -> Any:
        field = ESCAPED_TYPE if ESCAPED_TYPE in fields else TYPE
        name, model = fields.get(field), self._forbidding
        if model is not None and _is_name_of(name, model.cls) and field not in _known_names(model):
            # The writer's union has added the name.
            fields = without(fields, field)
        value = decode(fields)
        if not (isinstance(name, str) and self._doubts_name(field, name, type(value))) and self.unions:
            self._check(fields, value)
        return value

    def _doubts_name(self, field: str, name: str, cls: type) -> bool:
        is_declared = field == TYPE and cls in self._with_type
        if cls not in self._models or (is_declared and cls not in self._taking_names):
            return False
        if _is_name_of(name, cls):
            if is_declared:
                self._log(cls, 'has the name of its class as the value of "type"', cls.__name__, _RENAME_THE_FIELD)
            return is_declared
        is_other = any(_is_name_of(name, each) for each in self._models) if is_declared else name[:1].isupper()
        if is_other:
            self._log(cls, 'names another class in its field "%s"' % field, cls.__name__, _USE_A_UNION)
        return is_other

    def _log(self, subject: Any, reason: str, chosen: str, remedy: str) -> None:
        if (subject, remedy) not in self._logged:
            self._logged.add((subject, remedy))
            logging.getLogger("hstreamdb").warning("an object that %s was read as %s; %s", reason, chosen, remedy)

    def _compile(self, shape: Shape) -> Check:
        shape = _resolved(shape)
        if shape not in self._leading:
            return _ignore
        if shape not in self._checks:
            # A type can refer to itself.
            self._checks[shape] = lambda stored, value: self._checks[shape](stored, value)
            parts = [self._compile(part) for part in shape.parts()]
            if isinstance(shape, Either):
                self._checks[shape] = self._union(shape, parts)
            else:
                self._checks[shape] = _in_fields(shape, parts) if isinstance(shape, Model) else _in_items(parts)
        return self._checks[shape]

    def _union(self, union: Either, checks: List[Check]) -> Check:
        members, rivals = Members(union), _with_classes(union)
        if len(rivals) == 1:
            return checks[rivals[0]]
        names = {index: _known_names(model) for index, model in members.models.items()}
        by_class: Dict[type, List[int]] = {}
        for index, model in members.models.items():
            by_class.setdefault(model.cls, []).append(index)
        # An object with all fields of such a class fits no other member.
        distinct: Dict[type, Tuple[Set[str], Check]] = {}
        for index, model in members.models.items():
            complete = field_names(model)
            if not any(complete <= names.get(other, complete) for other in rivals if other != index):
                distinct[model.cls] = complete, checks[index]

        def doubt(stored: Any, chosen: int) -> Optional[str]:
            others = [each for each in rivals if each != chosen]
            if type(stored) is dict and chosen in names:
                if members.discriminated(stored) == chosen:
                    return None
                if (TYPE in stored or ESCAPED_TYPE in stored) and chosen in members.named(stored)[1]:
                    return None
                if not names[chosen].issuperset(stored):
                    return "has fields that its best fit lacks"
                others = [each for each in others if each not in names or names[each].issuperset(stored)]
            elif not stored:
                return None
            for other in (members.shapes[each] for each in others):
                if _accepts(other, stored) and misfit(other, stored)[0] <= misfit(members.shapes[chosen], stored)[0]:
                    return "fits several classes, such as %s," % _class_name(other)
            return None

        def check(stored: Any, value: Any) -> None:
            usual = distinct.get(type(value))
            if usual is not None and type(stored) is dict and stored.keys() == usual[0]:
                usual[1](stored, value)
                return
            if type(stored) not in (dict, list):
                return
            fitting = by_class.get(type(value)) or by_class.get(type(_content(value)), [])
            if len(fitting) != 1:
                fitting = fitting or [index for index, each in enumerate(members.shapes) if _accepts(each, stored)]
                named = members.named(stored)[1] if type(stored) is dict else []
                fitting = members.by_fit(stored, [each for each in fitting if each in named] or fitting)
            if not fitting or fitting[0] not in rivals:
                return
            reason = doubt(stored, fitting[0]) if union in self.unions else None
            if reason is not None:
                self.unions.discard(union)
                remedy = _USE_A_UNION if union.is_codec else _USE_A_LITERAL
                self._log(union, reason, _class_name(members.shapes[fitting[0]]), remedy)
            checks[fitting[0]](stored, value)

        return check


def _ignore(stored: Any, value: Any) -> None:
    pass


def _in_fields(model: Model, checks: List[Check]) -> Check:
    fields = [(field, check) for field, check in zip(model.fields, checks) if check is not _ignore]

    def check_fields(stored: Any, value: Any) -> None:
        if type(stored) is list:
            stored = dict(zip((field.name for field in model.fields), stored))
        if type(stored) is dict:
            value = _content(value)
            for field, check in fields:
                part = value.get(field.attribute) if type(value) is dict else getattr(value, field.attribute, None)
                check(stored.get(field.name, stored.get(field.attribute)), part)

    return check_fields


def _in_items(checks: List[Check]) -> Check:
    """`checks` has one entry for a list, two for a dict, and one for each item of a tuple."""

    def check_items(stored: Any, value: Any) -> None:
        value, by_position = _content(value), checks
        if type(stored) is dict and isinstance(value, Mapping):
            stored, value, by_position = list(stored.values()), list(value.values()), checks[-1:]
        if type(stored) is list:
            is_aligned = isinstance(value, SEQUENCES) and len(value) == len(stored)
            for index, item in enumerate(stored):
                by_position[index % len(by_position)](item, value[index] if is_aligned else None)

    return check_items


def _content(value: Any) -> Any:
    return value.root if is_root_model(value) else value


def _resolved(shape: Shape) -> Shape:
    shape = unwrapped(shape)
    return unwrapped(shape.target) if isinstance(shape, Recursion) else shape


def _leading_to(targets: Iterable[Shape], root: Shape) -> Set[Shape]:
    """Returns the targets and all shapes that contain one."""
    parents: Dict[Shape, List[Shape]] = {}
    for shape in within(root):
        for part in shape.parts():
            parents.setdefault(_resolved(part), []).append(shape)
    found, pending = set(), list(targets)
    while pending:
        found.add(pending[-1])
        pending.extend(parents.pop(pending.pop(), ()))
    return found


def _with_classes(union: Either) -> List[int]:
    """Returns the members that can contain an instance of a class."""
    parts = map(within, union.members)
    return [index for index, each in enumerate(parts) if any(isinstance(part, (Model, Recursion)) for part in each)]


def _may_guess(union: Either) -> bool:
    members = Members(union)
    are_lists = [isinstance(members.shapes[index], (Items, Row)) for index in _with_classes(union)]
    if union.is_tagged or max(are_lists.count(True), are_lists.count(False)) < 2:
        return False
    if members.discriminator is None:
        return True
    fields = (field for model in members.models.values() for field in model.fields)
    return not union.is_codec and any(each.name == members.discriminator[0] and not each.is_required for each in fields)


def _accepts(shape: Shape, stored: Any) -> bool:
    """Whether a stored value has the required fields and the declared types. Constraints do not count."""
    shape = _resolved(shape)
    if isinstance(shape, Either):
        return any(_accepts(member, stored) for member in shape.members)
    if isinstance(shape, Model) and type(stored) is dict:
        given = [field for field in shape.fields if field.is_required or field.name in stored]
        return all(_accepts(field.shape, stored.get(field.name, stored.get(field.attribute))) for field in given)
    if isinstance(shape, (Model, Row)):
        is_tuple = isinstance(shape, Row) or issubclass(shape.cls, tuple)
        return is_tuple and type(stored) is list and all(map(_accepts, shape.parts(), stored))
    if isinstance(shape, Items):
        return type(stored) is list and all(_accepts(shape.item, item) for item in stored)
    if isinstance(shape, Entries):
        return type(stored) is dict and all(_accepts(shape.value, each) for each in stored.values())
    if isinstance(shape, Scalar) and (type(stored) is shape.cls or (shape.cls, type(stored)) == (bytes, str)):
        return True
    if isinstance(shape, (Scalar, Choice)):
        try:
            validator(shape)(stored)
        except ValidationError:
            return False
    return True


def _known_names(model: Model) -> Set[str]:
    aliases = {path[0] for field in model.fields for path in field.sources}
    # A field with an alias leaves the name `type` to the class.
    attributes = {field.attribute for field in model.fields} - {TYPE}
    return field_names(model).union(model.computed, aliases, attributes)


def _class_name(shape: Shape) -> str:
    return next((each.generic_name or each.cls.__name__ for each in within(shape) if isinstance(each, Model)), "a list")


def _is_name_of(name: Any, cls: type) -> bool:
    return isinstance(name, str) and name.partition("[")[0] == cls.__name__.partition("[")[0]
