"""Tells the members of a union apart: by their discriminator, by the stored name of the class, or by their fields."""

from typing import Any, Dict, List, Optional, Sequence, Set, Tuple

from ._shapes import Anything, Choice, Either, Entries, Items, Model, Row, Shape, stored_choice, unwrapped

#: The field with the name of the class, and its replacement if a member has a field `type`.
TYPE, ESCAPED_TYPE = "type", "$type"


class Members:
    """The analysis of one union. Members are identified by their position."""

    def __init__(self, union: Either) -> None:
        self.shapes = [unwrapped(member) for member in union.members]
        self.models = {index: shape for index, shape in enumerate(self.shapes) if isinstance(shape, Model)}
        #: The members that can be stored as an object.
        self.objects = [index for index, each in enumerate(self.shapes) if isinstance(each, (Model, Entries, Anything))]
        #: The field that has its own values in each member, and the member of each value.
        self.discriminator = _discriminator(self.models) if len(self.models) == len(self.objects) > 1 else None
        #: The field that is free for the name of the class.
        self.name_field = ESCAPED_TYPE if any(TYPE in field_names(each) for each in self.models.values()) else TYPE
        #: That field, if the union may need it.
        self.type_field: Optional[str] = None
        if self.discriminator is None and self.models and len(self.objects) > 1:
            self.type_field = self.name_field
        self._is_codec = union.is_codec

    def named(self, fields: Dict[str, Any]) -> Tuple[Optional[str], List[int]]:
        """Returns the field of a record that names its class, and the members with that name."""
        if self.type_field is None and not self._is_codec:
            return None, []
        for field in ESCAPED_TYPE, self.name_field:
            if field in fields:
                return field, self._with_name(fields[field])
        if self._is_codec and TYPE in fields:
            # The writer's union may have lacked the member that has a field `type` of its own.
            dropped = [misfit(shape, fields)[0] for shape in self.shapes]
            named = [each for each in self._with_name(fields[TYPE]) if TYPE not in field_names(self.models[each])]
            named = [each for each in named if dropped[each] == min(dropped)]
            if named:
                return TYPE, named
        return None, []

    def _with_name(self, name: Any) -> List[int]:
        return [
            index
            for index, model in self.models.items()
            if name in (model.cls.__name__, model.generic_name or model.cls.__name__)
        ]

    def twins(self) -> Set[type]:
        """Returns the classes that have the same fields as another member."""
        names = [field_names(model) for model in self.models.values()]
        return {model.cls for model in self.models.values() if names.count(field_names(model)) > 1}

    def closest(self, fields: Dict[str, Any], indices: Sequence[int]) -> List[List[int]]:
        """Returns the members that drop the fewest fields, in groups that fit equally well, with the best first.

        A member must not drop a field that is the tag or a `Literal` of another.
        """
        marks = {name for index in indices for name in _constants(self.models[index]) if name in fields}
        indices = [index for index in indices if marks <= field_names(self.models[index])] or indices
        misfits = {index: misfit(self.shapes[index], fields) for index in indices}
        levels = sorted(set(misfits.values()))
        return [[each for each in indices if misfits[each] == level] for level in levels if level[0] == levels[0][0]]

    def discriminated(self, fields: Dict[str, Any]) -> Optional[int]:
        """Returns the member that the record's own discriminator selects."""
        if self.discriminator is None:
            return None
        name, members = self.discriminator
        return members.get(fields[name]) if isinstance(fields.get(name), (str, int)) else None

    def by_fit(self, value: Any, indices: Sequence[int]) -> List[int]:
        """Orders members by the number of fields that they would drop, and then by the number that the record lacks."""
        return sorted(indices, key=lambda index: misfit(self.shapes[index], value))


def without(fields: Dict[str, Any], name: Optional[str]) -> Dict[str, Any]:
    return {each: value for each, value in fields.items() if each != name}


def field_names(model: Model) -> Set[str]:
    return {field.name for field in model.fields} | ({model.tag[0]} if model.tag else set())


def _constants(model: Model) -> Dict[str, List[Any]]:
    """Returns the stored values of the tag and of the `Literal` fields."""
    found = {model.tag[0]: [model.tag[1]]} if model.tag else {}
    for field in model.fields:
        shape = unwrapped(field.shape)
        if isinstance(shape, Choice) and shape.cls is None:
            found[field.name] = [stored_choice(value) for value in shape.values]
    return {name: values for name, values in found.items() if all(isinstance(each, (str, int)) for each in values)}


def _discriminator(models: Dict[int, Model]) -> Optional[Tuple[str, Dict[Any, int]]]:
    constants = {index: _constants(model) for index, model in models.items()}
    for name in next(iter(constants.values())):
        if all(name in each for each in constants.values()):
            pairs = [(value, index) for index, each in constants.items() for value in each[name]]
            if len(dict(pairs)) == len(pairs):
                return name, dict(pairs)
    return None


def misfit(shape: Shape, value: Any) -> Tuple[int, int]:
    """Counts the fields that only the value has, and those that only the shape has."""
    shape = unwrapped(shape)
    parts: List[Tuple[int, int]] = []
    if isinstance(shape, Either):
        containers = (Model, Entries, Anything) if type(value) is dict else (Items, Row, Anything)
        members = [member for member in shape.members if isinstance(unwrapped(member), containers)]
        return min((misfit(member, value) for member in members), default=(0, 0))
    if isinstance(shape, Model) and type(value) is dict:
        names = field_names(shape)
        parts = [misfit(field.shape, value[field.name]) for field in shape.fields if field.name in value]
        parts.append((len(value.keys() - names - {TYPE, ESCAPED_TYPE}), len(names - value.keys())))
        parts.append((int(TYPE in value and TYPE not in names and value[TYPE] != shape.cls.__name__), 0))
    elif isinstance(shape, Entries) and type(value) is dict:
        parts = [misfit(shape.value, each) for each in value.values()]
    elif isinstance(shape, Items) and type(value) is list:
        parts = [misfit(shape.item, each) for each in value]
    elif isinstance(shape, Row) and type(value) is list:
        parts = [misfit(*pair) for pair in zip(shape.items, value)]
    return sum(unknown for unknown, _ in parts), sum(missing for _, missing in parts)
